import assert from "node:assert/strict";
import { test } from "node:test";
import type { Service } from "../../src/api/index.ts";
import { sampleWebService } from "../api/fake-service.ts";
import { weft } from "./cli-fixture.ts";

const Message = "task web.1 failed";
const [earlier, Changed] = ["2026-11-21T16:07:06.122Z", sampleWebService.Updated];
const failed = (reason: string) => `weft: service web exists, but ${reason}: see weft service ps web`;

/** What the daemon says of the service, and the command's error. */
const cases: readonly (readonly [string, Partial<Service>, string])[] = [
  ["without an update", {}, ""],
  ["whose update is completed", { UpdateStatus: { State: "completed", Message: "", Changed } }, ""],
  ["whose rollback still runs", { UpdateStatus: { State: "rolling-back", Message, Changed } }, ""],
  ["whose earlier update has failed", { UpdateStatus: { State: "paused", Message, Changed: earlier } }, ""],
  [
    "whose update is paused",
    { UpdateStatus: { State: "paused", Message, Changed } },
    `${failed(`its update is paused: ${Message}`)}, or undo it by weft service rollback web\n`,
  ],
  [
    "whose update is rolled back",
    { UpdateStatus: { State: "rolled-back", Message, Changed }, Problems: ["no node fits"] },
    `${failed(`its update is rolled-back: ${Message}`)}\n`,
  ],
  ["whose tasks cannot start", { Settled: false, Problems: ["no node fits"] }, `${failed("no node fits")}\n`],
];

for (const [what, fields, error] of cases)
  test(`the wait for a service ${what} ${error === "" ? "reports no failure" : "fails"}`, async () => {
    const service = async () => ({ ...sampleWebService, ...fields });
    const { status, stderr } = await weft(["service", "scale", "-q", "web=2"], { service: { service } });
    assert.deepEqual([status, stderr], [error === "" ? 0 : 1, error]);
  });
