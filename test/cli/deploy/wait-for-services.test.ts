import assert from "node:assert/strict";
import { test } from "node:test";
import type { Service } from "../../../src/api/index.ts";
import { listenAdvice } from "../../../src/api/status/index.ts";
import { sampleWebService } from "../../api/fake-service.ts";
import { weft } from "../cli-fixture.ts";

const Message = "task web.1 failed";
const failed = (reason: string) => `weft: service web: ${reason}. See weft service ps web`;
const update = (
  State: NonNullable<Service["UpdateStatus"]>["State"],
  Version: number,
  FailedVersion?: number,
) => ({
  UpdateStatus: { State, Version, FailedVersion, Message: FailedVersion ? Message : "", Changed: "" },
});
const broken = { Converged: false, Problems: ["no node fits"] };

/** Rows of [description, service states polled after an update to version 5, expected stderr]. */
const cases: readonly (readonly [string, readonly Partial<Service>[], string])[] = [
  ["needs no update", [{}], ""],
  ["completes", [{ ...update("updating", 5), Converged: false }, update("completed", 5)], ""],
  ["follows a failed update", [update("paused", 4, 4)], ""],
  ["is a no-op after a rollback", [update("rolled-back", 5, 4)], ""],
  ["is not visible yet", [{ Version: 4, ...broken }, {}], ""],
  ["completes after a later scale operation", [{ Version: 6, ...update("completed", 5) }], ""],
  [
    "pauses",
    [update("paused", 5, 5)],
    `${failed(`update paused: ${Message}`)}, or undo the update with weft service rollback web\n`,
  ],
  [
    "is rolled back",
    [
      { Version: 6, ...update("rolling-back", 6, 5) },
      { Version: 6, ...update("rolled-back", 6, 5) },
    ],
    `${failed(`update rolled back: ${Message}`)}\n`,
  ],
  [
    "continues past a failure",
    [{ Version: 6, ...update("completed", 5, 6) }],
    `${failed(`update completed with failures: ${Message}`)}\n`,
  ],
  [
    "is superseded",
    [{ Version: 6, ...update("completed", 6) }],
    `${failed("version 6 superseded this change")}\n`,
  ],
  [
    "leaves every published port closed",
    [{ ClosedPorts: [{ Code: "no-tcp-listener", Message: "80 is closed", IsUnreachable: true }] }],
    `weft: service web: 80 is closed. If it is still starting, add a health check. Otherwise, ${listenAdvice}\n`,
  ],
  ["cannot be scheduled", [broken], `${failed("no node fits")}\n`],
  [
    "starts a task that exits immediately",
    [{ Stable: false }, { ...broken, FailedTask: "web.1" }],
    `Last log lines of web.1:\n  hello\n${failed("no node fits")}\n`,
  ],
];

for (const [what, states, error] of cases)
  test(`service scale ${error === "" ? "succeeds" : "fails"} for a change that ${what}`, async () => {
    const remaining = [{}, ...states];
    const service = async () => ({
      ...sampleWebService,
      Version: 5,
      ...(remaining.shift() ?? assert.fail()),
    });
    const updateService = async () => ({ Id: sampleWebService.Id, Version: 5, Warnings: [] });
    const { status, stderr } = await weft(["service", "scale", "-q", "web=2"], {
      service: { service, updateService },
    });
    assert.deepEqual([status, stderr, remaining], [error === "" ? 0 : 1, error, []]);
  });

test("service scale prints warnings after every service has converged", async () => {
  const unsettled = new Set(["web", "db"]);
  const service = async (name: string) =>
    unsettled.delete(name)
      ? { ...sampleWebService, Converged: false }
      : {
          ...sampleWebService,
          Problems: [`${name} has a problem`],
          ClosedPorts: [{ Code: "port-unavailable" as const, Message: `${name} has a closed port` }],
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

test("an unreachable service doesn't end the wait for another one", async () => {
  const ClosedPorts = [{ Code: "no-tcp-listener", Message: "80 is closed", IsUnreachable: true } as const];
  const pending = [false, false, true];
  const service = async (name: string) => ({
    ...sampleWebService,
    ...(name === "web" ? { ClosedPorts } : { Converged: pending.shift() ?? true }),
  });
  const { status } = await weft(["service", "restart", "-q", "web", "slow"], { service: { service } });
  assert.deepEqual([status, pending], [1, []]);
});

test("doesn't wait for convergence with --detach", async () => {
  const service = async () => ({ ...sampleWebService, Converged: false, Problems: ["no node fits"] });
  const { status, stderr } = await weft(["service", "scale", "-d", "web=2"], { service: { service } });
  assert.deepEqual([status, stderr], [0, ""]);
});

test("reports a failed service while an earlier one is still pending", async () => {
  const service = async (name: string) => ({
    ...sampleWebService,
    ...(name === "web" ? broken : { Converged: false }),
  });
  const { status, stderr } = await weft(["service", "restart", "-q", "slow", "web"], {
    service: { service },
  });
  assert.deepEqual([status, stderr], [1, `${failed("no node fits")}\n`]);
});
