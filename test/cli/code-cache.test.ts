import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { cacheOf, loadBundle } from "../../src/cli/code-cache.ts";
import { weftProgram } from "./weft-program.ts";

test("V8 accepts the caches that the build has written", () => {
  // V8 refuses a cache that was written with other options than its own, and the tests have some.
  const loader = JSON.stringify(new URL("../../src/cli/code-cache.js", import.meta.url));
  const script = `import(${loader}).then(({ loadBundle }) => console.log(loadBundle(process.argv[1]).script.cachedDataRejected))`;
  for (const name of ["program.cjs", "plugins.cjs"]) {
    const args = ["-e", script, join(dirname(weftProgram), name)];
    assert.equal(execFileSync(process.execPath, args, { encoding: "utf8", env: {} }), "false\n", name);
  }
});

test("a bundle loads without a cache and with a damaged one, and can load more", async (t) => {
  const folder = mkdtempSync(join(tmpdir(), "weft-code-cache-"));
  t.after(() => rmSync(folder, { recursive: true }));
  const bundle = join(folder, "bundle.cjs");
  const source =
    'module.exports = [require("node:path").basename(__filename), loadIt("node:path")] // the end';
  writeFileSync(bundle, source);
  for (const cache of [undefined, "", "damaged"]) {
    if (cache !== undefined) writeFileSync(cacheOf(bundle), cache);
    const [name, path] = loadBundle<[string, Promise<{ readonly sep: string }>]>(bundle).exports;
    assert.deepEqual([name, (await path).sep], ["bundle.cjs", "/"]);
  }
});
