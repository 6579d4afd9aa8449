import assert from "node:assert/strict";
import { test } from "node:test";
import { lanProfile, pushPullInterval } from "../../../../src/cluster/gossip/membership/profile.ts";
import {
  Suspicion,
  suspicionTimeout,
  suspicionTimes,
} from "../../../../src/cluster/gossip/membership/suspicion.ts";
import { localProfile, wanProfile } from "../simulation/profiles.ts";
import { VirtualTimers } from "../simulation/virtual-timers.ts";

test("suspicion times and push/pull intervals are those of memberlist", () => {
  // Times in seconds. They follow from the formulas of memberlist (state.go, suspicion.go and util.go).
  for (const [nodes, least, most, pushPull] of [
    [3, 4, 24, 30],
    [10, 4, 24, 30],
    [100, 8, 48, 90],
    [1000, 12, 72, 180],
    [10_000, 16, 96, 300],
  ] as const) {
    const times = suspicionTimes(lanProfile, nodes);
    assert.deepEqual(
      [Math.round(times.least), Math.round(times.most)],
      [1000 * least, 1000 * most],
      `${nodes} nodes`,
    );
    assert.equal(times.confirmations, nodes === 3 ? 0 : 2);
    assert.equal(pushPullInterval(30_000, nodes), 1000 * pushPull);
  }
  assert.equal(suspicionTimes(wanProfile, 10).least, 30_000);
  assert.equal(suspicionTimes(localProfile, 10).least, 3000);
});

test("each confirmation shortens a suspicion, down to its minimum time", () => {
  const times = { confirmations: 3, least: 2000, most: 30_000 };
  const timeouts = [0, 1, 2, 3].map((n) => suspicionTimeout(times, n));
  assert.deepEqual(timeouts, [30_000, 16_000, 7810, 2000]);
  assert.equal(suspicionTimeout({ ...times, confirmations: 0 }, 0), 2000);
});

test("each other node can confirm a suspicion once, but not the first reporter", () => {
  const timers = new VirtualTimers();
  let expired = -1;
  const times = { confirmations: 2, least: 1000, most: 10_000 };
  const suspicion = new Suspicion({ timers, times, from: "a", expired: (n) => (expired = n) });
  assert.deepEqual(
    ["a", "b", "b", "c", "d"].map((from) => suspicion.confirm(from)),
    [false, true, false, true, false],
  );
  timers.advance(999);
  assert.equal(expired, -1);
  timers.advance(1);
  assert.equal(expired, 2);
});

test("a confirmation after the minimum time ends a suspicion at once, and a cancelled suspicion never ends", () => {
  const timers = new VirtualTimers();
  const ended: string[] = [];
  const times = { confirmations: 1, least: 1000, most: 10_000 };
  const late = new Suspicion({ timers, times, from: "a", expired: () => ended.push("late") });
  const refuted = new Suspicion({ timers, times, from: "a", expired: () => ended.push("refuted") });
  refuted.cancel();
  timers.advance(5000);
  late.confirm("b");
  timers.advance(0);
  timers.advance(60_000);
  assert.deepEqual(ended, ["late"]);
});
