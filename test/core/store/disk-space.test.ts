import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { open } from "lmdb";
import { checkDiskSpace } from "../../../src/core/store/disk-space.ts";
import { storeError } from "../../../src/core/store/lmdb-errors.ts";

test("fails with DISK_FULL when an insert does not fit", async () => {
  const path = mkdtempSync(join(tmpdir(), "weft-space-"));
  const root = open<string, string>({ path });
  try {
    const writes = [["key", "x".repeat(1000)]] as const;
    assert.throws(() => checkDiskSpace(path, root, { data: root, meta: root }, writes, Number.MAX_VALUE), {
      code: "DISK_FULL",
    });
  } finally {
    await root.close();
    rmSync(path, { recursive: true });
  }
});

test("treats a 'No space left on device' error that has no error code as DISK_FULL", () => {
  const codeOf = (code?: string) =>
    storeError("/", "be written", Object.assign(new Error("No space left on device"), { code })).code;
  assert.deepEqual([codeOf(), codeOf("EACCES")], ["DISK_FULL", "STORE"]);
});
