import assert from "node:assert/strict";
import { test } from "node:test";
import { readUserFile } from "../../../src/cli/options/user-file.ts";

test("reports the path and reason when a file can't be read", () => {
  for (const [path, reason] of [
    ["/not/there", "no such file or directory"],
    ["/etc/passwd/x", "not a directory"],
    ["/etc", "it is a directory"],
  ] as const)
    assert.throws(() => readUserFile(path), { message: `cannot read ${path}: ${reason}` });
});
