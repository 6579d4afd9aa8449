import assert from "node:assert/strict";
import { test } from "node:test";
import type { HealthCheck } from "../../src/api/index.ts";
import { type CheckTarget, HealthChecker, resolveCheck } from "../../src/containers/health.ts";
import { WeftError } from "../../src/core/index.ts";
import { ClusterTime } from "../cluster/simulation/cluster-time.ts";
import { DaemonLife } from "../cluster/simulation/daemon-life.ts";

const { signal } = new AbortController();
const job = { fail() {}, succeed() {} };

/**
 * Creates a checker whose command exits with each of `exitCodes` in order, then always with 9. Sleeps return
 * immediately and checks never time out.
 */
function healthOf(
  exitCodes: (number | null | Error)[],
  fields: Partial<HealthCheck>,
  output: readonly string[] = [],
) {
  const check = resolveCheck({ Args: ["check"], Timeout: 77, ...fields }) ?? assert.fail();
  let time = 0;
  const sleep = async (ms: number) => {
    if (ms >= 77_000) await new Promise(() => {});
    time += ms;
  };
  const clock = { now: () => time, monotonic: () => time, sleep };
  const exec: CheckTarget["exec"] = async (_args, _signal, onOutput) => {
    for (const chunk of output) onOutput(Buffer.from(chunk));
    const [result = 9] = exitCodes.splice(0, 1);
    if (result instanceof Error) throw result;
    return result;
  };
  const reports: string[] = [];
  const job = { fail: (error) => reports.push(error.message), succeed: () => reports.push("ok") };
  return { clock, reports, health: new HealthChecker({ exec }, check, clock, job) };
}

test("health checks back off during container startup unless StartInterval applies", async () => {
  for (const [fields, failures, elapsedMs] of [
    [{}, 3, 500 + 750 + 1125],
    [{}, 8, 10_390.625 + 2 * 5000],
    [{ Interval: 0.6 }, 2, 500 + 600],
    [{ StartPeriod: 60, StartInterval: 7 }, 3, 21_000],
    [{ StartPeriod: 10, StartInterval: 7 }, 3, 7000 + 3000 + 1125],
  ] as const) {
    const { health, clock } = healthOf([...Array(failures).fill(1), 0], fields);
    assert.deepEqual([await health.untilHealthy(signal), clock.now()], [undefined, elapsedMs]);
  }
});

test("waits for a timed-out health check to be cleaned up before running the next", async () => {
  const events: string[] = [];
  const exec: CheckTarget["exec"] = async (_args, timeout, _onOutput, onStart) => {
    onStart();
    events.push("start");
    await new Promise(setImmediate);
    events.push("cleaned up");
    throw timeout.reason;
  };
  const clock = { now: () => 0, monotonic: () => 0, sleep: async () => {} };
  const health = new HealthChecker(
    { exec },
    resolveCheck({ Args: ["check"], Retries: 2 }) ?? assert.fail(),
    clock,
    job,
  );
  assert.match(await health.untilUnhealthy(signal), /timed out after 30s/);
  assert.deepEqual(events, ["start", "cleaned up", "start", "cleaned up"]);
});

test("a task may use its whole start period and all its retries to become healthy", async () => {
  const { health, clock } = healthOf([], { StartPeriod: 10, Interval: 2, Retries: 3 });
  assert.match((await health.untilHealthy(signal)) ?? "", /code 9/);
  assert.equal(Math.floor(clock.now() / 1000), 16);
});

test("only consecutive failures make a task unhealthy", async () => {
  const { health } = healthOf([1, 2, 0, 3, 4, 5], { Retries: 3 });
  assert.match(await health.untilUnhealthy(signal), /code 5/);
});

test("a health check failure includes the tail of the output as one printable line", async () => {
  for (const [output, detail] of [
    [["\n"], ""],
    [["\x1b[31mno\x1b[0m\r\n", "\u202edata", "base\0\n"], ": “no database”"],
    [["x".repeat(100_000), "end"], `: “${"x".repeat(297)}end”`],
  ] as const) {
    const { health } = healthOf([], {}, output);
    assert.equal(await health.untilUnhealthy(signal), `unhealthy: health check exited with code 9${detail}`);
  }
});

test("the time needed to launch a health check does not count toward its timeout", async () => {
  const timedOut = "unhealthy: health check timed out after 2s";
  for (const [launchMs, runMs, expected] of [
    [20_000, 1000, undefined],
    [20_000, 3000, timedOut],
    [90_000, 0, "unknown"],
  ] as const) {
    const time = new ClusterTime();
    const { clock } = new DaemonLife(time);
    const exec: CheckTarget["exec"] = async (_args, timeout, _onOutput, onStart) => {
      await clock.sleep(launchMs, timeout);
      onStart();
      await clock.sleep(runMs, timeout);
      return 0;
    };
    const check = resolveCheck({ Args: ["check"], Timeout: 2, Interval: 1, Retries: 1 }) ?? assert.fail();
    const unknown = Promise.withResolvers();
    const watched = { ...job, fail: () => unknown.resolve("unknown") };
    const result = new HealthChecker({ exec }, check, clock, watched).untilHealthy(signal);
    await time.run(200_000);
    assert.equal(await Promise.race([result, unknown.promise]), expected);
  }
});

test("a check that can't be launched is neither a pass nor a failure, and is reported", async () => {
  const full = new WeftError("DISK_FULL", "no space left");
  const { health, reports } = healthOf([1, full, null, full, 2, 3], { Retries: 2 });
  assert.match(await health.untilUnhealthy(signal), /code 2/);
  assert.match(reports.join(), /^ok,weft cannot run the check.*no exit code,weft cannot.*no space left,ok$/);
  const starting = healthOf([...Array(50).fill(full), 0], { Retries: 1, Interval: 1 });
  assert.equal(await starting.health.untilHealthy(signal), undefined);
});

test("a command that the image lacks fails its health check", async () => {
  const { health } = healthOf([new WeftError("COMMAND_NOT_FOUND", "no curl")], { Retries: 1 });
  assert.equal(await health.untilUnhealthy(signal), "unhealthy: health check could not run: “no curl”");
});
