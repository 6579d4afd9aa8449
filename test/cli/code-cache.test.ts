import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { chmodSync, chownSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { codeCachePath, loadBundle } from "../../src/cli/code-cache.ts";
import { weftProgram } from "./weft-program.ts";

test("V8 accepts the code caches produced by the build", () => {
  // Use a child process: V8 rejects a cache built with different flags, and the test runner sets some.
  const loader = JSON.stringify(new URL("../../src/cli/code-cache.ts", import.meta.url));
  const script = `import(${loader}).then(({ loadBundle }) => console.log(loadBundle(process.argv[1]).script.cachedDataRejected))`;
  for (const name of ["program.cjs", "plugins.cjs", "daemon.cjs"]) {
    const args = ["-e", script, join(dirname(weftProgram), name)];
    assert.equal(execFileSync(process.execPath, args, { encoding: "utf8", env: {} }), "false\n", name);
  }
});

test("loads a bundle and its dynamic imports when the code cache is missing or corrupt", async (t) => {
  const dir = mkdtempSync(join(tmpdir(), "weft-code-cache-"));
  t.after(() => rmSync(dir, { recursive: true }));
  const bundle = join(dir, "bundle.cjs");
  const source =
    'module.exports = [require("node:path").basename(__filename), loadIt("node:path")] // the end';
  writeFileSync(bundle, source);
  for (const cache of [undefined, "", "damaged"]) {
    if (cache !== undefined) writeFileSync(codeCachePath(bundle), cache);
    const [name, path] = loadBundle<[string, Promise<{ readonly sep: string }>]>(bundle).exports;
    assert.deepEqual([name, (await path).sep], ["bundle.cjs", "/"]);
  }
});

test("runs a bundle once, however often it is imported", async (t) => {
  const dir = mkdtempSync(join(tmpdir(), "weft-code-cache-"));
  t.after(() => rmSync(dir, { recursive: true }));
  writeFileSync(join(dir, "outer.cjs"), 'module.exports = () => loadIt("./inner.cjs")');
  writeFileSync(join(dir, "inner.cjs"), "module.exports = { loader: typeof loadIt }");
  const load = loadBundle<() => Promise<unknown>>(join(dir, "outer.cjs")).exports;
  assert.deepEqual(await load(), { loader: "function" });
  assert.equal(await load(), await load());
});

test("caches an imported bundle only in an npm installation that belongs to root", async (t) => {
  const parent = mkdtempSync(join(tmpdir(), "weft-code-cache-"));
  t.after(() => rmSync(parent, { recursive: true }));
  for (const [name, owner, mode, isCached] of [
    ["node_modules/weft", 0, 0o755, true],
    ["node_modules/of-user", 1000, 0o755, false],
    ["node_modules/shared", 0, 0o775, false],
    ["lib/weft", 0, 0o755, false],
  ] as const) {
    const dir = join(parent, name);
    mkdirSync(dir, { recursive: true });
    chownSync(dir, owner, 0);
    chmodSync(dir, mode);
    writeFileSync(join(dir, "outer.cjs"), 'module.exports = loadIt("./inner.cjs")');
    writeFileSync(join(dir, "inner.cjs"), "module.exports = 1");
    assert.equal(await loadBundle(join(dir, "outer.cjs")).exports, 1);
    assert.equal(loadBundle(join(dir, "inner.cjs")).script.cachedDataRejected === false, isCached, name);
  }
});
