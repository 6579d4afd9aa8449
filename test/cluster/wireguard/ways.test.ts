import assert from "node:assert/strict";
import { test } from "node:test";
import fc from "fast-check";
import { readProbe, Ways, writeProbe } from "../../../src/cluster/wireguard/ways.ts";
import { directWay, type Way } from "../../../src/drivers/index.ts";

const relays = [7, 9];
const all = [directWay, ...relays];
const [works, uses] = [
  { hears: true, uses: false },
  { hears: true, uses: true },
];

/** Two nodes that probe each other once a second. */
class Pair {
  readonly ends: readonly [Ways, Ways];
  now = 0;
  kernelsHear = false;

  constructor(leaders: Way = directWay, followers = leaders) {
    this.ends = [
      new Ways(true, leaders, () => this.kernelsHear),
      new Ways(false, followers, () => this.kernelsHear),
    ];
  }

  get chosen(): readonly Way[] {
    return this.ends.map(({ chosen }) => chosen);
  }

  /** Runs the probe loop. `passes` decides whether a probe is delivered. */
  run(seconds: number, passes: (way: Way, from: 0 | 1) => boolean): void {
    const send = (from: 0 | 1, way: Way) => {
      const to = from === 0 ? 1 : 0;
      const probe = readProbe(writeProbe(this.ends[from].probeFor(way, this.now)));
      if (passes(way, from) && this.ends[to].hear(way, probe, this.now)) send(to, way);
    };
    for (let half = 0; half < 2 * seconds; half++, this.now += 500) {
      const from = half % 2 === 0 ? 0 : 1;
      this.ends[from].choose(relays, this.now);
      for (const way of this.ends[from].toProbe(relays, this.now)) send(from, way);
    }
  }
}

test("after any packet loss, both peers converge on a working path, preferring the direct one", () => {
  const way = fc.constantFrom(...all);
  const weather = fc.array(fc.tuple(fc.integer({ min: 1, max: 8 }), fc.subarray(all), fc.subarray(all)), {
    minLength: 1,
    maxLength: 6,
  });
  fc.assert(
    fc.property(way, way, weather, (leaders, followers, periods) => {
      const pair = new Pair(leaders, followers);
      for (const [seconds, ...open] of periods) pair.run(seconds, (one, from) => open[from].includes(one));
      const [, there = [], back = []] = periods.at(-1) ?? [];
      pair.run(14, (one, from) => (from === 0 ? there : back).includes(one));
      const working = there.filter((one) => back.includes(one));
      if (working.length === 0) return;
      const [chosen = -1, followed] = pair.chosen;
      assert.equal(followed, chosen);
      assert.ok(working.includes(directWay) ? chosen === directWay : working.includes(chosen));
    }),
  );
});

test("fails over after five seconds of loss, once another path has worked for two seconds", () => {
  const pair = new Pair();
  pair.run(5, () => true);
  pair.run(6, (way) => way !== directWay);
  assert.deepEqual(pair.chosen, [directWay, directWay]);
  pair.run(2, (way) => way !== directWay);
  assert.deepEqual(pair.chosen, [7, 7]);
});

test("keeps the current path through a total outage, even if another path recovers first", () => {
  const pair = new Pair(9);
  pair.run(30, () => false);
  pair.run(1, (way) => way === 7);
  pair.run(10, (way) => way !== directWay);
  assert.deepEqual(pair.chosen, [9, 9]);
});

test("both peers stop using a node that is no longer a relay", () => {
  const { ends } = new Pair(9);
  for (const end of ends) end.choose([7], 0);
  assert.deepEqual(
    ends.map(({ chosen }) => chosen),
    [directWay, directWay],
  );
});

test("only the leading peer selects the path, and a relay cannot hijack a direct path", () => {
  const [leader, follower] = new Pair().ends;
  leader.hear(7, uses, 0);
  follower.hear(directWay, uses, 0);
  follower.hear(7, uses, 1);
  assert.deepEqual([leader.chosen, follower.chosen], [directWay, directWay]);
  for (const now of [1000, 4000]) {
    follower.hear(directWay, works, now);
    follower.hear(9, works, now);
  }
  follower.hear(7, uses, 4000);
  follower.choose(relays, 4000);
  assert.equal(follower.chosen, 7);
});

test("limits a flapping peer to two path changes per second", () => {
  const follower = new Ways(false, directWay, () => false);
  let changes = 0;
  for (let now = 0; now < 2000; now++) {
    const former = follower.chosen;
    follower.hear(former === 7 ? 9 : 7, uses, now);
    if (follower.chosen !== former) changes++;
  }
  assert.equal(changes, 4);
});

test("replies immediately only to the first probe after a gap", () => {
  const ways = new Ways(true, directWay, () => false);
  assert.deepEqual(
    [0, 4999, 9999].map((now) => ways.hear(7, works, now)),
    [true, false, true],
  );
});

test("forged relay probes cannot hijack a live direct path while the peer's daemon is stopped", () => {
  const pair = new Pair();
  pair.kernelsHear = true;
  const forge = (from: number, to: number) => {
    for (let now = from; now < to; now += 500)
      for (const end of pair.ends) {
        end.hear(7, uses, now);
        end.choose(relays, now);
      }
  };
  forge(0, 20_000);
  for (const end of pair.ends) end.hear(directWay, { hears: false, uses: true }, 20_000); // the daemon restarted
  forge(20_000, 22_000);
  assert.deepEqual(pair.chosen, [directWay, directWay]);
  pair.kernelsHear = false;
  forge(25_000, 28_000);
  assert.deepEqual(pair.chosen, [7, 7]);
});
