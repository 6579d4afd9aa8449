// Valid packets and streams with random changes, in large numbers.
import assert from "node:assert/strict";
import { test } from "node:test";
import { bodyOf, wrapPacket, wrapStreamMessage } from "../../../../src/cluster/gossip/wire/index.ts";
import {
  assertWell,
  clusterKeyring,
  foreignKeyring,
  honest,
  honestStreams,
  mutated,
  one,
  view,
  withFixture,
} from "./hostile-fixture.ts";

test("100,000 mutated packets without the key change nothing and are counted", () =>
  withFixture(1, (fixture) => {
    const { cluster, target, below, packet } = fixture;
    const before = view(target);
    const count = 100_000;
    for (let i = 0; i < count; i++) {
      const body = bodyOf(mutated(one(honest, below), below));
      const plain = wrapPacket(undefined, body, below(2) === 0);
      const sealed = wrapPacket(
        below(2) === 0 ? clusterKeyring : foreignKeyring,
        bodyOf(one(honest, below)),
        false,
      );
      // One flipped bit makes an encrypted packet as invalid as another key does.
      const at = below(sealed.length);
      sealed[at] = (sealed[at] ?? 0) ^ (1 << below(8));
      packet(i % 2 === 0 ? plain : sealed);
      if (i % 1000 === 0) cluster.timers.advance(20);
    }
    cluster.timers.advance(1000);
    assert.deepEqual(view(target), before);
    assert.deepEqual(target.received, []);
    assert.equal(target.membership.counters.refused.undecryptable, count);
    assertWell(fixture);
  }));

test("100,000 mutated messages that are encrypted correctly do not crash a node or fill its memory", () =>
  withFixture(2, (fixture) => {
    const { cluster, target, below, packet } = fixture;
    for (let i = 0; i < 100_000; i++) {
      packet(wrapPacket(clusterKeyring, bodyOf(mutated(one(honest, below), below)), below(2) === 0));
      if (i % 500 === 0) cluster.timers.advance(20);
    }
    cluster.timers.advance(1000);
    const { refused } = target.membership.counters;
    for (const why of ["malformed", "unknownType", "wrongNode", "conflict", "outOfRange"] as const)
      assert.ok(refused[why] > 0, why);
    assertWell(fixture);
  }));

test("20,000 mutated streams do not crash a node or fill its memory", () =>
  withFixture(3, (fixture) => {
    const { cluster, target, below, stream } = fixture;
    for (let i = 0; i < 20_000; i++) {
      const message = mutated(one(honestStreams, below), below);
      const isSealed = i % 2 === 0;
      const wrapped = wrapStreamMessage(isSealed ? clusterKeyring : undefined, message);
      stream(isSealed && below(4) === 0 ? mutated(wrapped, below) : wrapped);
      if (i % 50 === 0) cluster.timers.advance(10);
      if (i % 2000 === 0) cluster.timers.advance(11_000); // lets incomplete streams time out
    }
    cluster.timers.advance(30_000);
    const { refused, streamsAccepted } = target.membership.counters;
    assert.equal(streamsAccepted >= 20_000, true);
    for (const why of ["undecryptable", "malformed"] as const) assert.ok(refused[why] > 0, why);
    assertWell(fixture);
  }));
