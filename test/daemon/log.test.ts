import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { test } from "node:test";

test("what a library prints on the console becomes one line of JSON in the log", () => {
  const program = `
    import { captureConsole, openLog } from "${new URL("../../src/daemon/log.js", import.meta.url)}";
    captureConsole(openLog("info"));
    console.error(new Error("Input/output error")); // as lmdb does
    console.log("%d pages", 3);`;
  const { stdout, stderr } = spawnSync(process.execPath, ["--input-type=module", "-e", program], {
    encoding: "utf8",
  });
  assert.equal(stdout, "");
  const [first, second, ...rest] = stderr
    .trimEnd()
    .split("\n")
    .map((line) => JSON.parse(line));
  assert.match(`${first.level} ${first.msg}`, /^error Error: Input\/output error\n {4}at /);
  assert.deepEqual([second.component, second.msg, rest], ["library", "3 pages", []]);
});
