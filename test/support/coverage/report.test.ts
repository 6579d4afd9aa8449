import assert from "node:assert/strict";
import { test } from "node:test";
import { coverageOf, reportCoverage } from "./report.ts";

test("merges line coverage from multiple processes", () => {
  const text = 'import "x";\n// why\nfunction f(a) {\n  if (a)\n    one();\n\n  two();\n  three();\n}\n';
  const without = (from: string, to: string) => {
    const whole = { startOffset: 0, endOffset: text.length, count: 1 };
    const ranges = [whole, { startOffset: text.indexOf(from), endOffset: text.indexOf(to), count: 0 }];
    return { functions: [{ functionName: "", isBlockCoverage: true, ranges }] };
  };
  assert.deepEqual(coverageOf("f", text, [without("one", "three"), without("two", "}")]), {
    file: "f",
    lines: 5,
    missed: [7],
  });
  assert.deepEqual(coverageOf("f", text, []).missed, [3, 4, 5, 7, 8]);
});

test("reports coverage per directory and enforces the 85% thresholds", () => {
  const file = (name: string, missed: number) => ({
    file: name,
    lines: 100,
    missed: Array.from({ length: missed }, () => 1),
  });
  assert.deepEqual(
    reportCoverage([file("cli/a.ts", 90), file("cluster/a.ts", 30), file("cluster/b.ts", 0)]),
    {
      text: "cli          10.0 % of 100 lines\ncluster      85.0 % of 200 lines",
      passed: true,
    },
  );
  assert.deepEqual(reportCoverage([file("engines/a.ts", 16)]), {
    text: "engines      84.0 % of 100 lines: below the required 85 %",
    passed: false,
  });
});
