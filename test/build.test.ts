import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { cpSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { repositoryDir } from "./support/fixture-file.ts";

/** A build step that prints its name and writes `output`, or fails if the source says so. */
const step = (name, output) => `
  const fs = process.getBuiltinModule("node:fs");
  if (fs.readFileSync("src/a.ts", "utf8") === "break ${name}") process.exit(1);
  fs.mkdirSync("${dirname(output)}", { recursive: true });
  fs.writeFileSync("${output}", "");
  console.log("${name}");`;

/** Runs the real scripts/build.mjs in a repository whose build steps are stubs. */
function repository(t) {
  const dir = mkdtempSync(join(tmpdir(), "weft-build-"));
  t.after(() => rmSync(dir, { recursive: true }));
  const write = (file, text) => {
    mkdirSync(dirname(join(dir, file)), { recursive: true });
    writeFileSync(join(dir, file), text);
  };
  write("src/a.ts", "1");
  write("node_modules/esbuild/package.json", "{}");
  write("node_modules/typescript/bin/tsc", step("types", "dist/src/index.d.ts"));
  write("scripts/bundle.mjs", step("bundle", "dist/bundle/main.cjs"));
  for (const name of ["write-code-caches", "compile-bpf"]) write(`scripts/${name}.mjs`, "");
  cpSync(join(repositoryDir(), "scripts/build.mjs"), join(dir, "scripts/build.mjs"));
  const run = (env = {}) =>
    spawnSync(process.execPath, [join(dir, "scripts/build.mjs")], { env, encoding: "utf8" });
  const build = () => {
    const { status, stdout } = run();
    return status === 0 ? stdout.split("\n").sort().join(" ").trim() : "failed";
  };
  return { write, run, build, remove: (path) => rmSync(join(dir, path), { recursive: true }) };
}

test("builds again only if an input has changed or an output is missing", (t) => {
  const { write, build, remove } = repository(t);
  assert.deepEqual([build(), build()], ["bundle types", ""]);
  write("src/a.ts", "2");
  assert.deepEqual([build(), build()], ["bundle types", ""]);
  remove("dist/bundle");
  assert.equal(build(), "bundle types");
});

test("never takes a failed build for an up-to-date one", (t) => {
  const { write, build } = repository(t);
  build();
  write("src/a.ts", "break bundle");
  assert.deepEqual([build(), build()], ["failed", "failed"]);
  write("src/a.ts", "1");
  assert.equal(build(), "bundle types");
});

test("fails with advice if npm has not installed the build tools", (t) => {
  const { run, remove } = repository(t);
  remove("node_modules");
  assert.match(run().stderr, /Run: npm ci/);
  const { status, stderr } = run({ npm_config_global: "true" });
  assert.equal(status, 1);
  assert.match(stderr, /npm pack/);
});
