import assert from "node:assert/strict";
import { test } from "node:test";
import type { HealthCheck } from "../../src/api/index.ts";
import { type Checked, Health, wholeCheck } from "../../src/containers/health.ts";

const { signal } = new AbortController();

/** Returns a check whose program exits with `statuses`, and then always with 9. Pauses take no time, and no check is too slow. */
function healthOf(statuses: number[], fields: Partial<HealthCheck>, output: readonly string[] = []) {
  const check = wholeCheck({ Args: ["check"], Timeout: 77, ...fields }) ?? assert.fail();
  let time = 0;
  const sleep = async (ms: number) => {
    if (ms === 77_000) await new Promise(() => {});
    time += ms;
  };
  const clock = { now: () => time, monotonic: () => time, sleep };
  const exec: Checked["exec"] = async (_args, _signal, onOutput) => {
    for (const chunk of output) onOutput(Buffer.from(chunk));
    return statuses.shift() ?? 9;
  };
  return { clock, health: new Health({ exec }, check, clock) };
}

test("a starting task is checked more often than its interval says", async () => {
  const { health, clock } = healthOf([1, 1, 1, 1, 0], {});
  assert.deepEqual([await health.untilHealthy(signal), clock.now()], [undefined, 2000]);
});

test("a task has its start period and all retries to become healthy", async () => {
  const { health, clock } = healthOf([], { StartPeriod: 10, Interval: 2, Retries: 3 });
  assert.match((await health.untilHealthy(signal)) ?? "", /code 9/);
  assert.equal(clock.now(), 16_000);
});

test("only failures in a row make a task unhealthy", async () => {
  const { health } = healthOf([1, 2, 0, 3, 4, 5], { Retries: 3 });
  assert.match(await health.untilUnhealthy(signal), /code 5/);
});

test("a failure includes the end of the last check's output as one printable line", async () => {
  for (const [output, detail] of [
    [["\n"], ""],
    [["\x1b[31mno\x1b[0m\r\n", "\u202edata", "base\0\n"], ": no database"],
    [["x".repeat(100_000), "end"], `: ${"x".repeat(297)}end`],
  ] as const) {
    const { health } = healthOf([], {}, output);
    assert.equal(await health.untilUnhealthy(signal), `unhealthy: health check exited with code 9${detail}`);
  }
});
