import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { test } from "node:test";
import { readOnlySocketOf, socketPath } from "../../../src/core/index.ts";
import { assertNoForeignFiles } from "../../../src/daemon/operations/offline-operations.ts";
import { temporaryDir } from "../../core/store/temporary-dir.ts";

test("a purge may remove both API sockets, but no other", (t) => {
  const run = temporaryDir(t);
  for (const file of [socketPath(run), readOnlySocketOf(socketPath(run))]) writeFileSync(file, "");
  assertNoForeignFiles({ root: run, run });
  writeFileSync(`${run}/other.sock`, "");
  assert.throws(() => assertNoForeignFiles({ root: run, run }), { code: "DIRECTORY_NOT_OWNED" });
});
