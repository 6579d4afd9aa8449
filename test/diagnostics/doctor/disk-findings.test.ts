import assert from "node:assert/strict";
import { test } from "node:test";
import type { Usage } from "../../../src/api/index.ts";
import { diskUsageFindings } from "../../../src/diagnostics/doctor/disk-findings.ts";

const usage = (Used: number, Available: number): Usage => ({ Used, Available });
const found = (Bytes: Usage, Inodes = usage(0, 0)) =>
  diskUsageFindings([{ Path: "/data", Bytes, Inodes }]).map(({ Level, Found }) => `${Level}: ${Found}`);

test("warns once a disk is 90% full", () => {
  assert.deepEqual(found(usage(17.9e9, 2.1e9)), []);
  assert.deepEqual(found(usage(18e9, 2e9)), [
    "warning: the disk that holds /data is 90% full, with 2GB left",
  ]);
});

test("doesn't warn about a large disk that has plenty left", () => {
  assert.deepEqual(found(usage(3800e9, 200e9), usage(95e6, 5e6)), []);
});

test("warns about an otherwise empty disk that is running out of inodes", () => {
  assert.match(found(usage(1e9, 19e9), usage(950, 50)).join(), /^warning: .* has used 95% of its inodes/);
});
