import assert from "node:assert/strict";
import { test } from "node:test";
import { Heartbeats, type HeartbeatsInit } from "../../../src/cluster/liveness/heartbeats.ts";
import {
  type EntryText,
  Heartbeat,
  maxEndpoints,
  ShutdownNotice,
  shutdownNoticeBytes,
} from "../../../src/cluster/protocol.ts";
import { managerRoutes } from "../../../src/cluster/rpc/routes.ts";
import { newId, systemRandom } from "../../../src/core/index.ts";
import { testJobs } from "../../core/job-fixture.ts";
import { ClusterTime } from "../simulation/cluster-time.ts";
import { DaemonLife } from "../simulation/daemon-life.ts";

/** Creates a heartbeat sender with a 12 s timeout. `state` controls the node and the fake manager. */
function setUp() {
  const time = new ClusterTime();
  const { clock } = new DaemonLife(time);
  const state = { heartbeatTimeout: 12_000, NotReadyReason: "", responseMs: 0, fails: false };
  const beats: (Heartbeat & { readonly at: number })[] = [];
  const shutdownNotices: ShutdownNotice[] = [];
  const respond = async () => {
    await clock.sleep(state.responseMs);
    if (state.fails) throw new Error("no manager");
    return {};
  };
  const call = (route: unknown, body: unknown) => {
    if (route === managerRoutes.shutdownNotice) shutdownNotices.push(ShutdownNotice.parse(body));
    else beats.push({ ...Heartbeat.parse(body), at: time.monotonic() });
    return respond();
  };
  const end = new AbortController();
  const jobs = testJobs(clock).group(end.signal);
  const stream = jobs.add("manager");
  const fake: unknown = {
    records: {
      get heartbeatTimeout() {
        return state.heartbeatTimeout;
      },
      joined: { credentials: {} },
    },
    managers: { call },
    jobs,
    stream,
    clock,
    random: systemRandom,
    payload: () => ({ KeysRevision: 0, CasRevision: 0, Released: [], NotReadyReason: state.NotReadyReason }),
  };
  const heartbeats = new Heartbeats(fake as HeartbeatsInit); // the fake covers everything that Heartbeats uses
  return {
    time,
    state,
    beats,
    shutdownNotices,
    end,
    stream,
    heartbeats,
    times: () => beats.map(({ at }) => at),
  };
}

test("sends six heartbeats per timeout period, and retries a failed one within a second", async () => {
  for (const [change, expected] of [
    [{}, [0, 2000, 4000]],
    [{ responseMs: 1500 }, [0, 2000, 4000]],
    [{ responseMs: 30_000 }, [0, 4000]],
    [{ fails: true }, [0, 1000, 2000, 3000, 4000]],
    [{ fails: true, heartbeatTimeout: 4800 }, [0, 800, 1600, 2400, 3200, 4000]],
  ] as const) {
    const { time, state, heartbeats, times } = setUp();
    Object.assign(state, change);
    heartbeats.run();
    await time.run(4100);
    assert.deepEqual(times(), expected, JSON.stringify(change));
  }
});

test("sends an extra heartbeat only when the node's status or the heartbeat timeout changes", async () => {
  const { time, state, end, heartbeats, times } = setUp();
  heartbeats.run();
  for (const change of [{}, { NotReadyReason: "disk full" }, {}, { heartbeatTimeout: 6000 }, {}]) {
    await time.run(100);
    Object.assign(state, change);
    heartbeats.sendIfChanged();
  }
  end.abort();
  await time.run(5000);
  assert.deepEqual(times(), [0, 200, 400]);
});

test("sends a status change right after the in-flight heartbeat completes", async () => {
  const { time, state, heartbeats, times } = setUp();
  state.responseMs = 300;
  heartbeats.run();
  await time.run(100);
  state.NotReadyReason = "disk full";
  heartbeats.sendIfChanged();
  await time.run(1000);
  assert.deepEqual(times(), [0, 300]);
});

test("a stopping daemon waits up to 10 s for the manager to acknowledge the shutdown", async () => {
  for (const [responseMs, expected] of [
    [9900, true],
    [10_100, false],
  ] as const) {
    const { time, state, beats, shutdownNotices, heartbeats } = setUp();
    heartbeats.run();
    state.responseMs = responseMs;
    const [isConfirmed] = await Promise.all([heartbeats.shutdownNotice("restart", []), time.run(11_000)]);
    assert.deepEqual(
      [isConfirmed, shutdownNotices],
      [expected, [{ Run: beats[0]?.Run, Reason: "restart", Endpoints: [] }]],
    );
  }
});

test("a stopping daemon truncates the endpoint list sent to the manager to fit the size limit", async () => {
  for (const valueBytes of [0, 8000]) {
    const { time, shutdownNotices, heartbeats } = setUp();
    const entry: EntryText = {
      Network: newId(systemRandom),
      Key: newId(systemRandom),
      Value: "x".repeat(valueBytes),
    };
    const entries = Array.from({ length: maxEndpoints + 1 }, () => entry);
    await Promise.all([heartbeats.shutdownNotice("restart", entries), time.run(1)]);
    const fitting = Math.floor(shutdownNoticeBytes / JSON.stringify(entry).length);
    assert.equal(ShutdownNotice.parse(shutdownNotices[0]).Endpoints.length, Math.min(maxEndpoints, fitting));
  }
});

test("reconnects to the manager's update stream as soon as a heartbeat succeeds after an outage", async () => {
  const { time, state, stream, heartbeats } = setUp();
  const attempts: number[] = [];
  void stream.repeat({ delayMs: 60_000 }, () => {
    attempts.push(time.monotonic());
    throw new Error("no manager");
  });
  state.fails = true;
  heartbeats.run();
  await time.run(2500);
  state.fails = false;
  await time.run(10_000);
  assert.deepEqual(attempts, [0, 3000]);
});
