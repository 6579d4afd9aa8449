import assert from "node:assert/strict";
import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { stopWithoutDaemon } from "../../src/daemon/index.ts";

test("shutting down after a purge does not recreate the store", async (t) => {
  const root = mkdtempSync(join(tmpdir(), "weft-shutdown-"));
  t.after(() => rmSync(root, { recursive: true }));
  await stopWithoutDaemon(root);
  assert.deepEqual(readdirSync(root), []);
});
