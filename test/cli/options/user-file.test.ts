import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { readUserFile, streamUserFile } from "../../../src/cli/options/user-file.ts";
import { temporaryDir } from "../../core/store/temporary-dir.ts";

test("reports the path and reason when a file can't be read", () => {
  for (const [path, reason] of [
    ["/not/there", "no such file or directory"],
    ["/etc/passwd/x", "not a directory"],
    ["/etc", "it is a directory"],
  ] as const)
    assert.throws(() => readUserFile(path), { message: `cannot read ${path}: ${reason}` });
});

test("streams a large file with one read per megabyte", async (t) => {
  const path = join(temporaryDir(t), "archive");
  writeFileSync(path, Buffer.alloc(4 * 2 ** 20));
  assert.equal((await streamUserFile(path).toArray()).length, 4);
});
