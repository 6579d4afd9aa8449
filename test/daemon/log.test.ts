import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { appendFileSync, closeSync, openSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { rotateDaemonLog } from "../../src/daemon/log.ts";
import { temporaryDir } from "../core/store/temporary-dir.ts";

test("captures library console output as single-line JSON log entries", () => {
  const program = `
    import { captureConsole, openLog } from "${new URL("../../src/daemon/log.ts", import.meta.url)}";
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

test("rotates the daemon log at its size limit, keeping one old file", (t) => {
  const path = join(temporaryDir(t), "daemon.log");
  rotateDaemonLog(path); // under systemd there is no file
  const fd = openSync(path, "a");
  t.after(() => closeSync(fd));
  for (const output of ["first".padEnd(6e6), "second".padEnd(6e6), "third"]) {
    appendFileSync(fd, output);
    rotateDaemonLog(path);
  }
  assert.equal(readFileSync(`${path}.1`, "utf8").trimEnd(), "second");
  assert.equal(readFileSync(path, "utf8"), "third");
});

test("keeps the last 500 log entries in memory", () => {
  const program = `
    import { openLog, recentLog } from "${new URL("../../src/daemon/log.ts", import.meta.url)}";
    const log = openLog("info");
    for (let line = 1; line <= 600; line++) log.info({ line });
    process.stdout.write([recentLog().length, recentLog()[0].line].join());`;
  assert.equal(String(spawnSync(process.execPath, ["--input-type=module", "-e", program]).stdout), "500,101");
});

test("logs both failures when a using block and its cleanup throw", () => {
  const program = `
    import { openLog } from "${new URL("../../src/daemon/log.ts", import.meta.url)}";
    openLog("info").error({ err: new SuppressedError(new Error("cannot close"), new Error("cannot write")) });`;
  const { stderr } = spawnSync(process.execPath, ["--input-type=module", "-e", program]);
  assert.match(JSON.parse(String(stderr)).err.message, /^cannot write; cleanup also failed: cannot close/);
});
