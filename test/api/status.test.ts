import assert from "node:assert/strict";
import { test } from "node:test";
import { serviceFindings } from "../../src/api/status/index.ts";

test("suggests a rollback for a paused update, but not for a paused restart", () => {
  for (const IsRestart of [true, undefined] as const) {
    const UpdateStatus = { State: "paused", Message: "task failed", IsRestart } as const;
    const findings = serviceFindings({ Spec: { Name: "web" }, Problems: [], ClosedPorts: [], UpdateStatus });
    assert.equal(JSON.stringify(findings).includes("weft service rollback web"), !IsRestart);
  }
});
