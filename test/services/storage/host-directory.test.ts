import assert from "node:assert/strict";
import { mkdirSync, mkdtempDisposableSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { contentAt } from "../../../src/services/agent/task-storage.ts";

test("a host directory has data only once there is a file in it, at any depth", async () => {
  using root = mkdtempDisposableSync(join(tmpdir(), "weft-directory-"));
  mkdirSync(join(root.path, "a", "b"), { recursive: true });
  assert.equal(await contentAt(root.path), "empty");
  writeFileSync(join(root.path, "a", "b", "rows"), "");
  assert.equal(await contentAt(root.path), "data");
});

test("a host directory that is too large to search is assumed to have data", async () => {
  using root = mkdtempDisposableSync(join(tmpdir(), "weft-directory-"));
  for (let at = 0; at < 300; at++) mkdirSync(join(root.path, `${at}`));
  assert.equal(await contentAt(root.path), "data");
});
