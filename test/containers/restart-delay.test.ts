import assert from "node:assert/strict";
import { suite, test } from "node:test";
import type { RestartPolicy } from "../../src/api/index.ts";
import { type LastRun, restartDelay } from "../../src/containers/restart-delay.ts";

const run = (overrides: Partial<LastRun>): LastRun => ({
  code: 1,
  ranMs: 0,
  restarts: 0,
  lastDelayMs: 0,
  ...overrides,
});
const policy = (Name: RestartPolicy["Name"], MaximumRetryCount = 0): RestartPolicy => ({
  Name,
  MaximumRetryCount,
});

suite("restartDelay", () => {
  const table: readonly (readonly [why: string, RestartPolicy, Partial<LastRun>, number | undefined])[] = [
    ["no restart by default", policy("no"), {}, undefined],
    ["policy always: restarts after a clean exit", policy("always"), { code: 0 }, 100],
    ["policy always: restarts even if the exit code is unknown", policy("always"), { code: undefined }, 100],
    ["policy on-failure: restarts after a failure", policy("on-failure"), { code: 3 }, 100],
    ["policy on-failure: no restart after a clean exit", policy("on-failure"), { code: 0 }, undefined],
    [
      "policy on-failure: no restart if the exit code is unknown",
      policy("on-failure"),
      { code: undefined },
      undefined,
    ],
    [
      "policy on-failure: restarts up to the retry limit",
      policy("on-failure", 2),
      { restarts: 1, lastDelayMs: 100 },
      200,
    ],
    [
      "policy on-failure: gives up at the retry limit",
      policy("on-failure", 2),
      { restarts: 2, lastDelayMs: 200 },
      undefined,
    ],
    ["doubles the previous delay", policy("always"), { lastDelayMs: 800 }, 1600],
    ["caps the delay at one minute", policy("always"), { lastDelayMs: 60_000 }, 60_000],
    ["resets the delay after a long run", policy("always"), { lastDelayMs: 60_000, ranMs: 10_000 }, 100],
  ];
  for (const [why, wanted, overrides, delay] of table)
    test(why, () => assert.equal(restartDelay(wanted, run(overrides)), delay));
});
