import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { gunzipSync } from "node:zlib";
import type { Evidence } from "../../../src/diagnostics/trace/verdict/trace-context.ts";
import { repositoryDir } from "../../support/fixture-file.ts";

/** Traces from real kernels. Regenerate with `WEFT_RECORD_TRACES=1 npm run test:full -- trace/causes`. */
export const recorded: readonly { readonly name: string; readonly evidence: Evidence }[] = gunzipSync(
  readFileSync(join(repositoryDir(), "test/fixtures/traces.jsonl.gz")),
)
  .toString()
  .trimEnd()
  .split("\n")
  .map((line) => JSON.parse(line));

/** Returns a mutable copy of the named recording. */
export function recordingOf(name: string): Evidence {
  return structuredClone(recorded.find((one) => one.name === name)?.evidence ?? assert.fail(name));
}
