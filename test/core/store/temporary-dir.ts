import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { atEnd } from "./cleanup.ts";

/** Creates a temporary directory that is removed when the test ends, pass or fail. */
export function temporaryDir(t: TestContext): string {
  const dir = mkdtempSync(join(tmpdir(), "weft-store-"));
  atEnd(t, () => rmSync(dir, { recursive: true, force: true }));
  return dir;
}
