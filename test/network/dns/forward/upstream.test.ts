import assert from "node:assert/strict";
import { test } from "node:test";
import { queryOrder, Upstream } from "../../../../src/network/dns/forward/upstream.ts";
import { serverKey, usableServers } from "../../../../src/network/dns/forward/upstream-server.ts";
import { addresses } from "../samples.ts";
import { servers } from "./manual-sockets.ts";

function upstreams(count: number): readonly Upstream[] {
  return servers("10.0.0.1", "10.0.0.2", "fd00::3")
    .slice(0, count)
    .map((server) => new Upstream(server));
}

function recordFailures(upstream: Upstream, times: number): void {
  for (let i = 0; i < times; i++) upstream.recordFailure();
}

test("flags an upstream for a health probe after three consecutive failures", () => {
  const [upstream] = upstreams(1);
  assert.ok(upstream);
  for (const markAlive of [() => upstream.recordAnswer(0, 10, true), () => upstream.markAlive(0)]) {
    recordFailures(upstream, 2);
    markAlive();
    recordFailures(upstream, 2);
    assert.equal(upstream.isSuspect, false);
    upstream.recordFailure();
    assert.deepEqual([upstream.isSuspect, upstream.isDown], [true, false]);
    markAlive();
    assert.equal(upstream.isSuspect, false);
  }
});

test("marks an upstream as down only after a health probe fails", () => {
  const [upstream] = upstreams(1);
  assert.ok(upstream);
  recordFailures(upstream, 100);
  assert.equal(upstream.isDown, false);
  upstream.recordProbeFailure(10, 1510);
  assert.deepEqual([upstream.isDown, upstream.isSuspect], [true, false]);
  upstream.recordAnswer(2000, undefined, true);
  assert.equal(upstream.isDown, false);
  upstream.recordProbeFailure(1999, 3499);
  assert.equal(upstream.isDown, false, "the upstream responded after the probe started");
  assert.equal(upstream.isDown, false);
});

test("ignores a timeout if the upstream has since answered another query", () => {
  const [upstream] = upstreams(1);
  assert.ok(upstream);
  upstream.recordAnswer(10, 5, true);
  for (let i = 0; i < 5; i++) upstream.recordTimeout(9);
  assert.equal(upstream.isSuspect, false);
  for (let i = 0; i < 2; i++) upstream.recordTimeout(10);
  assert.equal(upstream.isSuspect, false);
  upstream.recordTimeout(11);
  assert.equal(upstream.isSuspect, true);
});

test("doubles the retry delay after each failed probe, up to one minute", () => {
  const [upstream] = upstreams(1);
  assert.ok(upstream);
  let now = 0;
  upstream.recordProbeFailure(0, now);
  const delays: number[] = [];
  for (let i = 0; i < 9; i++) {
    let delay = 0;
    while (!upstream.isDueForRetry(now + delay)) delay += 100;
    delays.push(delay);
    recordFailures(upstream, 5); // failed lookups do not count
    upstream.recordTimeout(now);
    now += delay;
    upstream.recordProbeFailure(now, now);
  }
  assert.deepEqual(delays, [1000, 2000, 4000, 8000, 16_000, 32_000, 60_000, 60_000, 60_000]);
});

test("queries healthy upstreams before those marked down", () => {
  const [a, b, c] = upstreams(3);
  assert.ok(a && b && c);
  recordFailures(c, 3); // suspect, but not down
  a.recordProbeFailure(0, 0);
  assert.deepEqual(queryOrder([a, b, c]), [b, c, a]);
  c.recordProbeFailure(0, 0);
  assert.deepEqual(queryOrder([a, b, c]), [b, a, c]);
  b.recordProbeFailure(0, 0);
  assert.deepEqual(queryOrder([a, b, c]), [a, b, c]);
});

test("waits longer before failing over from an upstream with a high round-trip time", () => {
  const table: readonly (readonly [rtts: readonly number[], delayMs: number])[] = [
    [[], 400],
    [[1], 200],
    [[100], 400],
    [[100, 200], 450],
    [[2000], 1000],
  ];
  for (const [rtts, delayMs] of table) {
    const [upstream] = upstreams(1);
    assert.ok(upstream);
    for (const rtt of rtts) upstream.recordAnswer(0, rtt, true);
    assert.equal(upstream.fallbackDelayMs, delayMs, rtts.join());
  }
});

test("omits EDNS from retries unless the upstream is known to support it", () => {
  const [upstream] = upstreams(1);
  assert.ok(upstream);
  assert.deepEqual([upstream.wantsEdns(0, false), upstream.wantsEdns(0, true)], [true, false]);
  upstream.disableEdns(0);
  assert.deepEqual([upstream.wantsEdns(899_999, false), upstream.wantsEdns(900_000, false)], [false, true]);
  upstream.recordAnswer(0, 5, true);
  assert.equal(upstream.wantsEdns(900_000, true), true);
});

test("removes duplicates and weft's own address from the upstream server list", () => {
  const [address, own] = addresses("10.0.0.1", "127.0.0.11");
  assert.ok(address && own);
  const list = [
    { address, netns: "/a" },
    { address, netns: "/a", port: 53 },
    { address, netns: "/b" },
    { address, netns: "/a", port: 5353 },
    { address: own, netns: "/a" },
    { address: own, netns: "/b" },
  ];
  const usable = usableServers({ servers: list, ownNetns: "/a" }).map(serverKey);
  assert.deepEqual(usable, ["10.0.0.1% 53 /a", "10.0.0.1% 53 /b", "10.0.0.1% 5353 /a", "127.0.0.11% 53 /b"]);
});
