import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { resolve } from "node:path";
import { readCoverage, reportCoverage } from "../../test/support/coverage/report.ts";
import { concurrency, inBatches, quietOptions, runOnHost } from "./host.mjs";

/**
 * Runs tests and enforces a minimum coverage for each directory. Lists the uncovered lines in
 * dist/coverage.json.
 */
export function runWithCoverage(files) {
  const records = resolve("dist/coverage");
  rmSync(records, { recursive: true, force: true });
  mkdirSync(records, { recursive: true });
  const recorder = ["--import", resolve("test/support/coverage/record.ts")];
  const status = runOnHost(inBatches(files), {
    jobs: concurrency.quick,
    nodeOptions: [...quietOptions, ...recorder],
    // Cached code lacks the counters for precise coverage.
    variables: { WEFT_COVERAGE: records, NODE_COMPILE_CACHE: undefined },
  });
  const coverage = readCoverage(records, resolve("src"));
  rmSync(records, { recursive: true });
  writeFileSync("dist/coverage.json", JSON.stringify(coverage));
  const { text, passed } = reportCoverage(coverage);
  console.log(`\nLine coverage (excluding subprocesses):\n${text}`);
  return status || (passed ? 0 : 1);
}
