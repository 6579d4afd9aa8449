import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { weft } from "./cli-fixture.ts";

test("writes captures with mode 0600, even when overwriting an existing file", async (t) => {
  const dir = mkdtempSync(join(tmpdir(), "weft-capture-"));
  t.after(() => rmSync(dir, { recursive: true }));
  writeFileSync(join(dir, "old"), "former text", { mode: 0o644 });
  for (const file of [join(dir, "old"), join(dir, "new")]) {
    await weft(["capture", "web", "-w", file]);
    assert.deepEqual([readFileSync(file, "utf8"), statSync(file).mode & 0o777], ["packets", 0o600]);
  }
});
