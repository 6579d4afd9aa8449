import assert from "node:assert/strict";
import { appendFileSync, existsSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { logGenerations, prepareLog, watchLog } from "../../../src/containers/runtime/log-rotation.ts";
import { temporaryDir } from "../../core/store/temporary-dir.ts";
import { until } from "../../e2e/until.ts";

const contents = (path: string) => logGenerations(path).map((n) => readFileSync(`${path}.${n}`, "utf8"));

test("keeps only the configured number of rotated log files", async (t) => {
  const path = join(temporaryDir(t), "log");
  prepareLog(path, { logBytes: 4096, logFiles: 3 });
  writeFileSync(path, "1");
  const stop = watchLog(path, assert.ifError);
  try {
    for (let write = 0; write < 300; write++) {
      appendFileSync(path, ".");
      await setImmediate();
    }
    for (const generation of ["2", "3", "4"]) {
      writeFileSync(`${path}.tmp`, generation);
      renameSync(`${path}.tmp`, path);
      await until("the new log is linked", () => existsSync(`${path}.${generation}`));
    }
    assert.deepEqual(contents(path), ["2", "3", "4"]);
  } finally {
    stop();
  }
});

test("rotates a crash-looping container's log even if no single run reaches the size limit", (t) => {
  const path = join(temporaryDir(t), "log");
  for (const output of "abcdefg") {
    prepareLog(path, { logBytes: 2, logFiles: 2 });
    appendFileSync(path, output);
    watchLog(path, assert.ifError)();
  }
  assert.deepEqual(contents(path), ["ef", "g"]);
});
