// Runs test files on this machine.
import { spawnSync } from "node:child_process";
import { hash } from "node:crypto";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";

export const quietOptions = [`--test-reporter=${new URL("./progress-reporter.mjs", import.meta.url)}`];
/** How many test files run in parallel. Lower for the long tests, which each run a whole cluster. */
export const concurrency = { quick: 4, long: 2 };
/** How many files share a process in `npm test`. */
const batchSize = 32;
/** A file that matches one of these needs its own process. */
const needsOwnProcess = [
  /^(before|after)/m, // top-level hooks apply to every test in the process
  /^\S.*\bawait\b/m, // tests would start while the batch is still loading
  /(?<!\.)\bmock\./, // unlike t.mock, this is not restored after the test
  /\bprocess\.(on|once|emit|umask|stdin|pid|getActiveResourcesInfo)\b/,
  /\bprocess\.env\.\w+ = /,
  /worker_threads|node:v8|openFdCount|defineProperty\(process/,
];

/**
 * Batches files that can safely share a process. Node takes about a second to load weft's modules, which is
 * longer than most files take to run.
 */
export function inBatches(files) {
  const sources = files.map(({ source }) => source);
  const sharing = sources.filter((source) => {
    const text = readFileSync(source, "utf8");
    return !needsOwnProcess.some((pattern) => pattern.test(text));
  });
  const batches = Array.from({ length: Math.ceil(sharing.length / batchSize) }, (_, number) =>
    sharing.slice(number * batchSize, (number + 1) * batchSize),
  );
  return [...batches, ...sources.filter((source) => !sharing.includes(source)).map((source) => [source])];
}

/** Gives each file its own process, except that the files that share a cluster run together. */
export function byCluster(files) {
  const sources = files.map(({ source }) => source);
  const sharing = sources.filter((source) => /\bsharedClusterTests\(/.test(readFileSync(source, "utf8")));
  const others = sources.filter((source) => !sharing.includes(source)).map((source) => [source]);
  return sharing.length === 0 ? others : [sharing, ...others];
}

/** Runs each batch of test files in one process, `jobs` at a time. Returns the exit code. */
export function runOnHost(batches, { jobs, nodeOptions = ["--test-reporter=spec"], variables = {} }) {
  // NODE_EXTRA_CA_CERTS makes Node load hundreds of certificates on each of our thousands of spawns.
  const { NODE_EXTRA_CA_CERTS, ...env } = { ...process.env, ...variables };
  if (NODE_EXTRA_CA_CERTS !== undefined) env.WEFT_EXTRA_CA_CERTS = NODE_EXTRA_CA_CERTS; // see test/support/npm-environment.ts
  env.WEFT_BUILDER = "none"; // keep the CLI away from this machine's own Docker and Podman
  const args = [...nodeOptions, "--test", `--test-concurrency=${jobs}`, ...batches.map(programFor)];
  const { status, signal } = spawnSync(process.execPath, args, { stdio: "inherit", env });
  if (signal !== null) throw new Error(`the test run was killed by ${signal}`);
  return status;
}

/** Returns a module that loads a batch. It is named after its contents, so concurrent runs don't collide. */
function programFor(batch, number) {
  if (batch.length === 1) return batch[0];
  const imports = batch.map((file) => `import "../../${file}";\n`).join("");
  // Node saves its cache on exit, which is too late for the other batches and for this one's children.
  const text = `${imports}process.getBuiltinModule("node:module").flushCompileCache();\n`;
  const program = `dist/batches/${number}-${hash("sha256", text).slice(0, 8)}.js`;
  mkdirSync("dist/batches", { recursive: true });
  writeFileSync(program, text);
  return program;
}

export function summary(where, files, status) {
  return `${fileCount(files)} ${where}: ${status === 0 ? "passed" : `failed with exit code ${status}`}`;
}

export function fileCount(files) {
  return files.length === 1 ? "1 file" : `${files.length} files`;
}
