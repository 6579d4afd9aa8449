// Runs the compiled tests:
//   npm test                  the tests that take a few minutes together, and the share of lines that they run in each folder
//   npm run test:full         all tests
//   npm run test:full -- --group cluster,host   these groups of test/ci-groups.ts
//   npm test -- dns ipam      the test files that have one of these words in their path: test/dns/... and test/ipam/...
//   npm test -- --update scenarios   writes the scenario files anew; read the difference in review
//   npm run test:vm           in a guest with Debian's kernel: the files that say what they need of a kernel
//   npm run test:vm -- dns    in the guest: these files
//   npm run test:vm -- --all  in the guest: all files that have to do with a kernel; with words, these of them
//   --limit MINUTES           how long the guest may take
// Files called NAME.full.test.ts take long, or need large packages from Debian: `npm test` leaves them to `test:full`.
// A file may say which features of the kernel it needs (test/needs-kernel.ts). Where this machine's kernel lacks one,
// `test:full` runs the file in the guest. It fails if the guest lacks the feature too, so no file is left out.
import { spawnSync } from "node:child_process";
import { mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { resolve } from "node:path";
import { pathToFileURL } from "node:url";
import { parseArgs } from "node:util";
import { ciGroups } from "../dist/test/ci-groups.js";
import { readCoverage, reportCoverage } from "../dist/test/coverage/report.js";
import { needNames, unmetNeeds } from "../dist/test/kernel-needs.js";
import { debianSystemWithPrograms } from "../dist/test/peers/debian-system.js";
import { dockerReleases } from "../dist/test/peers/docker-releases.js";
import {
  debianKernel,
  divide,
  findTestFiles,
  kernelTests,
  runInGuest,
  usesPeer,
} from "../dist/test/vm/index.js";

const testOptions = ["--test", "--enable-source-maps", "--test-reporter=spec"];
/** How many files run at a time. The tests measure nothing, and most wait for the kernel. The long ones run whole clusters. */
const together = { quick: 3, long: 2 };
/** How many files share a process in `npm test`. */
const batchSize = 16;
/** Finds hooks for a whole file, an await before its tests, mocks, and other uses of the process. */
const usesProcess =
  /^(before|after)|^\S.*\bawait\b|\bmock\b|\bprocess\.|child_process|worker_threads|node:v8|openFdCount/m;
/** The guest's processors are emulated: what takes a minute here takes many there. */
const limitMinutes = { chosen: 45, all: 360 };

const { values: options, positionals: words } = asked();

try {
  process.exitCode = await main();
} catch (error) {
  console.error(error instanceof Error ? error.message : error);
  process.exitCode = 1;
}

function asked() {
  try {
    return parseArgs({
      allowPositionals: true,
      options: {
        full: { type: "boolean", default: false },
        group: { type: "string" },
        vm: { type: "boolean", default: false },
        all: { type: "boolean", default: false },
        update: { type: "boolean", default: false },
        limit: { type: "string" },
        help: { type: "boolean", short: "h", default: false },
      },
    });
  } catch (error) {
    console.error(`${error.message}\n`);
    return { values: { help: true, wrong: true }, positionals: [] };
  }
}

/** What stands at the beginning of this file. */
function help() {
  const lines = readFileSync(new URL(import.meta.url), "utf8").split("\n");
  const text = lines.slice(
    0,
    lines.findIndex((line) => !line.startsWith("//")),
  );
  console.log(text.map((line) => line.slice(3)).join("\n"));
  return options.wrong === true ? 2 : 0;
}

async function main() {
  if (options.help) return help();
  const { host, guest, isMeasured } = chosenFiles();
  if (isMeasured) return runWithCoverage(host);
  const inHost = host.length === 0 ? undefined : runHere(host);
  const inGuest = guest.length === 0 ? undefined : await runInGuests(guest);
  if (inHost !== undefined && inGuest !== undefined)
    console.log(`${told("here", host, inHost)}; ${told("in the guest", guest, inGuest)}`);
  return inHost || inGuest || 0;
}

function chosenFiles() {
  const files = findTestFiles(process.cwd(), words);
  const unknown = words.filter((word) => !files.some(({ source }) => source.includes(word)));
  if (unknown.length > 0) throw new Error(`no test file has ${unknown.join(" or ")} in its path`);
  if (options.group !== undefined) return groupFiles(files, options.group.split(","));
  if (!options.vm) {
    if (options.full || words.length > 0) return divide(files, missingFeatures(files));
    const host = quick(files);
    console.log(`${counted(host)}; npm run test:full runs the other ${files.length - host.length} too`);
    return { host, guest: [], isMeasured: true };
  }
  if (options.update) throw new Error("nothing that a guest writes outlives it: --update is for npm test");
  const guest = guestFiles(files);
  if (guest.length === 0) throw new Error("none of these files has to do with a kernel");
  return { host: [], guest };
}

/** The files that `npm test` runs: no guest, and none of the long ones. */
function quick(files) {
  const short = files.filter(({ source }) => !source.endsWith(".full.test.ts"));
  return divide(short, missingFeatures(short)).host;
}

function groupFiles(files, groups) {
  const sources = groups.flatMap((group) => {
    if (Object.hasOwn(ciGroups, group)) return ciGroups[group];
    throw new Error(`there is no group "${group}": use ${Object.keys(ciGroups).join(", ")}`);
  });
  const chosen = files.filter(({ source }) => sources.includes(source));
  return divide(chosen, missingFeatures(chosen));
}

function guestFiles(files) {
  if (options.all) return kernelTests(process.cwd(), files);
  return words.length > 0 ? files : files.filter(({ needs }) => needs.length > 0);
}

/** What this machine's kernel lacks of what the files need. */
function missingFeatures(files) {
  const needed = new Set(files.flatMap(({ needs }) => needs));
  const features = needed.size === 0 ? [] : unmetNeeds(needNames.filter((name) => needed.has(name)));
  return new Set(features.map(({ name }) => name));
}

/** Fails also if a folder has too few lines that have run. dist/coverage.json says which lines of the compiled files have not. */
function runWithCoverage(files) {
  const records = resolve("dist/coverage");
  rmSync(records, { recursive: true, force: true });
  mkdirSync(records);
  const status = runHere(inBatches(files), ["--import", resolve("dist/test/coverage/record.js")], {
    WEFT_COVERAGE: records,
  });
  const coverage = readCoverage(records, resolve("dist/src"));
  rmSync(records, { recursive: true });
  writeFileSync("dist/coverage.json", JSON.stringify(coverage));
  const { text, isEnough } = reportCoverage(coverage);
  console.log(`\nLines that the tests have run in their own processes:\n${text}`);
  return status || (isEnough ? 0 : 1);
}

/**
 * Lets files share a process if they need nothing of it. Node 20 takes more than a second to load weft's modules, and most files
 * take less to run.
 */
function inBatches(files) {
  const sharing = files.filter(({ source }) => !usesProcess.test(readFileSync(source, "utf8")));
  mkdirSync("dist/batches", { recursive: true });
  const batches = Array.from({ length: Math.ceil(sharing.length / batchSize) }, (_, number) => {
    const compiled = `dist/batches/${number}.js`;
    const own = sharing.slice(number * batchSize, (number + 1) * batchSize);
    const imports = own.map((file) => `import ${JSON.stringify(pathToFileURL(file.compiled).href)};\n`);
    writeFileSync(compiled, imports.join(""));
    return { compiled };
  });
  return [...batches, ...files.filter((file) => !sharing.includes(file))];
}

function runHere(files, nodeOptions = [], variables = {}) {
  // With NODE_EXTRA_CA_CERTS, Node reads hundreds of certificates at each start. Tests start it thousands of times.
  const { NODE_EXTRA_CA_CERTS, ...env } = { ...process.env, ...variables };
  if (NODE_EXTRA_CA_CERTS !== undefined) env.WEFT_EXTRA_CA_CERTS = NODE_EXTRA_CA_CERTS; // see test/npm-environment.ts
  if (options.update) env.WEFT_UPDATE_SCENARIOS = "1";
  const atOnce = options.full ? together.long : together.quick;
  const args = [
    ...nodeOptions,
    ...testOptions,
    `--test-concurrency=${atOnce}`,
    ...files.map(({ compiled }) => compiled),
  ];
  const { status, signal } = spawnSync(process.execPath, args, { stdio: "inherit", env });
  if (signal !== null) throw new Error(`the tests were ended by ${signal}`);
  return status;
}

/** On emulated processors, the daemons of a cluster would miss their time limits. So each such file gets a guest whose clock waits for them. */
async function runInGuests(files) {
  const clusters = files.filter(
    ({ source }) =>
      source.startsWith("test/cluster/") || readFileSync(source, "utf8").includes("clusterTests("),
  );
  const others = files.filter((file) => !clusters.includes(file));
  const statuses = others.length === 0 ? [] : [await runThere(others, { countsInstructions: false })];
  const runClusters = async () => {
    for (let file = clusters.shift(); file !== undefined; file = clusters.shift())
      statuses.push(await runThere([file], { countsInstructions: true }));
  };
  await Promise.all(Array.from({ length: together.long }, runClusters));
  return statuses.find((status) => status !== 0) ?? 0;
}

async function runThere(files, { countsInstructions }) {
  const kernel = debianKernel(console.log);
  const uses = (peer) => usesPeer(process.cwd(), files, peer);
  if (uses("docker-releases.ts")) for (const release of dockerReleases) release.folders();
  if (uses("debian-system.ts")) debianSystemWithPrograms();
  console.log(`\n== ${counted(files)} of tests in a guest with Linux ${kernel.version}`);
  const minutes =
    options.limit === undefined ? limitMinutes[options.all ? "all" : "chosen"] : Number(options.limit);
  if (!(minutes > 0)) throw new Error(`--limit takes minutes, not "${options.limit}"`);
  const interrupt = new AbortController();
  const signals = ["SIGINT", "SIGTERM", "SIGHUP"];
  const abort = () => interrupt.abort();
  for (const signal of signals) process.once(signal, abort);
  try {
    return await runInGuest(kernel, {
      command: [
        process.execPath,
        ...testOptions,
        `--test-concurrency=${together.long}`,
        ...files.map(({ compiled }) => compiled),
      ],
      folder: process.cwd(),
      env: {
        ...settings(),
        ...(process.stdout.isTTY ? { TERM: process.env.TERM ?? "linux" } : { NO_COLOR: "1" }),
      },
      countsInstructions,
      limitMs: minutes * 60_000,
      signal: interrupt.signal,
      output: (chunk) => process.stdout.write(chunk),
    });
  } finally {
    for (const signal of signals) process.off(signal, abort); // an interrupt ends the tests that follow here, too
  }
}

/** What tests are told by the environment, such as WEFT_CRASH_SEED; not to write what would not outlive the guest. */
function settings() {
  const { WEFT_UPDATE_SCENARIOS: _, ...others } = process.env;
  return Object.fromEntries(Object.entries(others).filter(([name]) => name.startsWith("WEFT_")));
}

function told(where, files, status) {
  return `${counted(files)} ${where}: ${status === 0 ? "passed" : `failed, status ${status}`}`;
}

function counted(files) {
  return files.length === 1 ? "1 file" : `${files.length} files`;
}
