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

test("a command waits for each of its services, and then warns of their problems and closed ports", async () => {
  const unsettled = new Set(["web", "db"]);
  const service = async (name: string) =>
    unsettled.delete(name)
      ? { ...sampleWebService, Settled: false }
      : {
          ...sampleWebService,
          Problems: [`${name} has a problem`],
          ClosedPorts: [`${name} has a closed port`],
        };
  const { status, stderr } = await weft(["service", "scale", "-q", "web=2", "db=1"], {
    service: { service },
  });
  assert.equal(status, 0);
  assert.match(
    stderr,
    /web has a problem\n.*web has a closed port\n.*db has a problem\n.*db has a closed port\n$/,
  );
});

test("a command with --detach does not wait", async () => {
  const service = async () => ({ ...sampleWebService, Settled: false, Problems: ["no node fits"] });
  const { status, stderr } = await weft(["service", "scale", "-d", "web=2"], { service: { service } });
  assert.deepEqual([status, stderr], [0, ""]);
});
