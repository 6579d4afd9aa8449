import assert from "node:assert/strict";
import { test } from "node:test";
import { VirtualTime } from "../cluster/gossip/simulation/virtual-time.ts";
import { DaemonLife } from "../cluster/simulation/daemon-life.ts";
import { testJobs } from "./job-fixture.ts";

/** Sets up a job on a virtual clock. `randomByte` determines the backoff jitter. */
function fixture(randomByte = 0) {
  const time = new VirtualTime();
  const log: string[] = [];
  const stop = new AbortController();
  const runner = testJobs(new DaemonLife(time).clock, log, { bytes: () => Uint8Array.of(randomByte) });
  const jobs = runner.group(stop.signal, "cluster");
  const runs: number[] = [];
  const state: { reason?: string } = {};
  const work = () => {
    runs.push(time.monotonic());
    if (state.reason !== undefined) throw new Error(state.reason);
  };
  return { time, log, stop, runner, jobs, job: jobs.add("keys"), runs, state, work };
}

test("a background job repeats at a fixed interval until stopped", async () => {
  const { time, job, runs, work, stop } = fixture();
  const ended = job.repeat({ delayMs: 100 }, work);
  await time.run(250);
  stop.abort();
  await ended;
  assert.equal(await job.attempt(work), false);
  assert.deepEqual(runs, [0, 100, 200]);
});

for (const [schedule, randomByte, expected] of [
  [{ delayMs: 1000 }, 0, [0, 1000, 3000, 7000, 11_000]],
  [{ delayMs: 1000 }, 128, [0, 750, 2250, 5250, 8250, 11_250]],
  [{ delayMs: 2000, maxDelayMs: 3000 }, 0, [0, 2000, 5000, 8000, 11_000]],
  [{ delayMs: 5000 }, 0, [0, 5000, 10_000]],
] as const)
  test(`a failing job retries with backoff ${JSON.stringify(schedule)} and jitter ${randomByte}/256`, async () => {
    const { time, job, runs, work, state } = fixture(randomByte);
    state.reason = "no quorum";
    void job.repeat(schedule, work);
    await time.run(12_000);
    assert.deepEqual(runs, expected);
  });

test("a job's retry backoff resets after a successful run", async () => {
  const { time, job, runs, work, state } = fixture();
  state.reason = "no quorum";
  const ended = job.retry({ delayMs: 100 }, work);
  await time.run(400);
  delete state.reason;
  await time.run(1000);
  await ended;
  state.reason = "no quorum";
  void job.retry({ delayMs: 100 }, work);
  await time.run(150);
  assert.deepEqual(runs, [0, 100, 300, 700, 1400, 1500]);
});

test("logs a background job's repeated identical failures only once", async () => {
  const { job, log, work, state } = fixture();
  await job.attempt(work);
  for (const reason of ["a", "a", "b", "b"]) {
    state.reason = reason;
    await job.attempt(work);
  }
  delete state.reason;
  await job.attempt(work);
  await job.attempt(work);
  assert.deepEqual(log, ["keys: failed, retrying: a", "keys: failed, retrying: b", "keys: recovered"]);
});

test("lists a background job as failing until it succeeds or is stopped", async () => {
  const { runner, job, stop, log } = fixture();
  const error = new Error("no quorum");
  job.fail(error);
  assert.deepEqual(runner.failing(), [{ component: "cluster", name: "keys", error }]);
  assert.equal(job.failure, error);
  job.succeed();
  assert.deepEqual([runner.failing(), job.failure], [[], undefined]);

  job.fail(error);
  runner.add("other").fail(undefined);
  stop.abort();
  job.fail(new Error("aborted"));
  assert.deepEqual(
    runner.failing().map(({ name }) => name),
    ["other"],
  );
  assert.ok(!log.join().includes("aborted"));
});

test("suppresses a job's failure while the job it depends on is failing", () => {
  const { runner, jobs, job: cause, log } = fixture();
  const job = jobs.add("heartbeats", { cause });
  const names = () => runner.failing().map(({ name }) => name);
  cause.fail(new Error("a"));
  job.fail(new Error("b"));
  assert.deepEqual([names(), log.length], [["keys"], 1]);
  cause.succeed();
  job.fail(new Error("b"));
  assert.deepEqual([names(), log.at(-1)], [["heartbeats"], "heartbeats: failed, retrying: b"]);
});

test("waking a running job several times causes only one extra run", async () => {
  const { time, job, runs, work } = fixture();
  void job.repeat({ delayMs: 1000 }, () => {
    work();
    if (runs.length === 2) for (let i = 0; i < 3; i++) job.wake();
  });
  await time.run(10);
  job.wake();
  await time.run(1500);
  assert.deepEqual(runs, [0, 10, 10, 1010]);
});

test("a repeating job can schedule one early run without changing its regular interval", async () => {
  const { time, job, runs, work } = fixture();
  const limits = [30, 5000];
  void job.repeat({ delayMs: 1000 }, () => {
    work();
    const limit = runs.length === 3 ? undefined : (limits.shift() ?? 7);
    if (limit !== undefined) job.runAgainIn(limit);
  });
  await time.run(2040);
  assert.deepEqual(runs, [0, 30, 1030, 2030, 2037]);
});

test("a job that runs when woken sets a timer only to retry or on request", async (t) => {
  const { time, job, runs, work, state, stop } = fixture();
  const timers = t.mock.method(time, "after").mock;
  const ended = job.whenWoken({ delayMs: 100 }, () => {
    work();
    if (runs.length === 3) job.runAgainIn(500);
  });
  await time.run(1000);
  assert.equal(timers.callCount(), 0);
  state.reason = "busy";
  job.wake();
  await time.run(50);
  delete state.reason;
  await time.run(10_000);
  stop.abort();
  await ended;
  assert.deepEqual(runs, [0, 1000, 1100, 1600]);
});
