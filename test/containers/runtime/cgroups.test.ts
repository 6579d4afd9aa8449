import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { checkEnforceable } from "../../../src/containers/container-request.ts";
import { denyConsole } from "../../../src/containers/runtime/cgroups.ts";
import { missingControllers, supportedLimits } from "../../../src/containers/runtime/index.ts";
import { scratchDir } from "../../services/shipping/sample-image.ts";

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
    const { limits, missing: lacking } = supportedLimits(requested, dir);
    assert.deepEqual(limits, { ...requested, ...dropped });
    assert.deepEqual(lacking, missing);
    checkEnforceable({ Command: limits, Labels: {} }, dir);
    checkEnforceable({ Command: requested, Labels: { "weft.task": "web.1" } }, dir);
    if (missing.length > 0)
      assert.throws(() => checkEnforceable({ Command: requested, Labels: {} }, dir), {
        code: "FEATURE_MISSING",
      });
  });

test("denies the console on cgroup v1, and throws if it can't on either version", (t) => {
  const dir = scratchDir(t);
  assert.throws(() => denyConsole("/box", [], dir), { code: "ENOENT" });
  mkdirSync(join(dir, "devices/box"), { recursive: true });
  denyConsole("/box", [], dir);
  assert.equal(readFileSync(join(dir, "devices/box/devices.deny"), "utf8"), "c 5:1 rw");
  writeFileSync(join(dir, "cgroup.controllers"), "");
  assert.throws(() => denyConsole("/devices", [], dir), /bpf/); // not a real cgroup
});
