// Builds the published form of weft: the bundles in dist/bundle and the type declarations in dist/src. Does
// nothing if they are up to date. `npm run types` checks the types.
import { spawn } from "node:child_process";
import { createHash } from "node:crypto";
import { once } from "node:events";
import { existsSync, globSync, readFileSync, rmSync, writeFileSync } from "node:fs";

process.chdir(`${import.meta.dirname}/..`);

const inputs = ["src/**/*.*", "scripts/*.mjs", "install.sh", "package*.json", "tsconfig*.json"];
const outputs = ["dist/bundle/main.cjs", "dist/src/index.d.ts"];
/** Holds the digest of the inputs of the last build that succeeded. */
const stamp = "dist/.build";

// For a git URL with --global, npm links its temporary clone into the global directory and then deletes it, so
// installing the dependencies here would only turn this error into a broken command.
if (!existsSync("node_modules/esbuild")) {
  console.error(
    process.env.npm_config_global === "true"
      ? 'npm cannot build weft in a global installation. Pack it first: npm install --global "./$(npm pack --silent URL)"'
      : "Building weft requires its development dependencies. Run: npm ci --include=dev",
  );
  process.exit(1);
}

const digest = digestOfInputs();
if (![stamp, ...outputs].every(existsSync) || readFileSync(stamp, "utf8") !== digest) {
  for (const path of [stamp, "dist/src"]) rmSync(path, { recursive: true, force: true });
  await Promise.all([
    run("node_modules/typescript/bin/tsc", "-p", "tsconfig.declarations.json"),
    run("scripts/bundle.mjs").then(() => run("scripts/write-code-caches.mjs", "dist/bundle")),
  ]);
  if (process.exitCode === undefined) writeFileSync(stamp, digest);
}
// Tried on every run, because clang may have been installed since the last build.
if (process.exitCode === undefined && !existsSync("dist/bundle/flow-cache.bpf.o"))
  await run("scripts/compile-bpf.mjs");

function digestOfInputs() {
  const hash = createHash("sha256").update(process.version); // the code caches suit only one Node
  for (const file of globSync(inputs).sort()) hash.update(`${file}\0`).update(readFileSync(file));
  return hash.digest("hex");
}

/** Runs a script with this Node, unless another has failed. */
async function run(...args) {
  if (process.exitCode !== undefined) return;
  const [status] = await once(spawn(process.execPath, args, { stdio: "inherit" }), "exit");
  if (status !== 0) process.exitCode = 1;
}
