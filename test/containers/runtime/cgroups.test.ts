import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { missingControllers, supportedLimits } from "../../../src/containers/runtime/index.ts";

const requested = { Memory: 1, NanoCpus: 2, PidsLimit: 3 };

for (const [host, files, missing, dropped] of [
  ["cgroup v2", { "cgroup.controllers": "cpu memory pids\n" }, [], {}],
  ["a Raspberry Pi", { "cgroup.controllers": "cpuset cpu io pids\n" }, ["memory"], { Memory: 0 }],
  [
    "cgroup v2 with cpuset but no cpu",
    { "cgroup.controllers": "cpuset memory pids\n" },
    ["cpu"],
    { NanoCpus: 0 },
  ],
  [
    "cgroup v1 without CPU quotas or pids",
    { "memory/memory.limit_in_bytes": "", "cpu/cpu.shares": "" },
    ["cpu", "pids"],
    { NanoCpus: 0, PidsLimit: 0 },
  ],
] as const)
  test(`keeps only the enforceable limits on ${host}`, (context) => {
    const dir = mkdtempSync(join(tmpdir(), "weft-cgroups-"));
    context.after(() => rmSync(dir, { recursive: true }));
    for (const [name, text] of Object.entries(files)) {
      mkdirSync(dirname(join(dir, name)), { recursive: true });
      writeFileSync(join(dir, name), text);
    }
    assert.deepEqual(missingControllers(dir), missing);
    const { limits, warnings } = supportedLimits(requested, dir);
    assert.deepEqual(limits, { ...requested, ...dropped });
    assert.equal(warnings.length, missing.length);
    assert.deepEqual(supportedLimits(limits, dir).warnings, []);
  });
