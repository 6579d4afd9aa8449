// Hostile packets and streams, with and without the cluster's key.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Keyring } from "../../../../src/cluster/gossip/index.ts";
import {
  bodyOf,
  encodeAlive,
  encodeCompound,
  encodeError,
  encodeFailureReport,
  encodeIndirectPing,
  encodePing,
  wrapPacket,
  wrapStreamMessage,
} from "../../../../src/cluster/gossip/wire/index.ts";
import { unprintable } from "../../../../src/core/index.ts";
import { TestCluster } from "../cluster-fixture.ts";
import {
  alive,
  assertWell,
  clusterKeyring,
  key,
  maxMembers,
  outsider,
  refusedBy,
  source,
  versions,
  view,
  withFixture,
} from "./hostile-fixture.ts";

test("floods of invented nodes, ping requests and false reports are limited and counted", () =>
  withFixture(4, (fixture) => {
    const { cluster, target, packet } = fixture;
    const seal = (message: Buffer) => wrapPacket(clusterKeyring, bodyOf(message), false);
    for (let i = 0; i < 5000; i++) {
      packet(seal(alive(`flood-${i}`, 1, i & 0xff)));
      packet(
        seal(
          encodeIndirectPing({
            seqNo: i,
            target: Buffer.of(10, 0, 8, 8),
            port: 1,
            node: "x",
            nack: false,
            source,
          }),
        ),
      );
      packet(seal(encodeFailureReport("dead", { incarnation: 0xffffffff, node: "n2", from: "n3" })));
      packet(seal(encodeFailureReport("suspect", { incarnation: 0xffffffff, node: "n1", from: "n3" })));
    }
    cluster.timers.advance(100);
    const { refused } = target.membership.counters;
    assert.equal(refused.tooManyMembers, 5000 - (maxMembers - 3));
    assert.ok(refused.tooManyRequests >= 5000 - 4096);
    assert.equal(refused.outOfRange, 10_000);
    assert.equal(target.stateOf("n2"), "alive");
    assert.equal(target.membership.incarnation, 1); // forged reports cannot use up the incarnations
    assertWell(fixture);
  }));

test("a node can refute again after forged reports have used up its incarnations", () =>
  withFixture(10, ({ cluster, target, packet }) => {
    const suspect = (incarnation: number) => {
      const report = encodeFailureReport("suspect", { incarnation, node: "n1", from: "n3" });
      packet(wrapPacket(clusterKeyring, bodyOf(report), false));
      cluster.timers.advance(500);
    };
    for (let i = 1; i <= 256; i++) suspect(i * 2 ** 24 - 1);
    cluster.timers.advance(60_000);
    const before = target.membership.incarnation;
    suspect(before);
    assert.equal(target.membership.incarnation, before + 1);
    assert.ok(target.sees(["n1", "n2", "n3"]));
  }));

test("an invented node with strange versions does not stop the exchanges of the others", () =>
  withFixture(9, async ({ cluster, target, packet }) => {
    const phantom = {
      node: "phantom",
      incarnation: 1,
      address: source.address,
      port: 1,
      meta: Buffer.alloc(0),
    };
    const strange = encodeAlive({ ...phantom, versions: Uint8Array.of(5, 5, 5, 0, 0, 0) });
    packet(wrapPacket(clusterKeyring, bodyOf(strange), false));
    cluster.timers.advance(100);
    assert.equal(target.membership.counters.refused.protocol, 1);
    const late = cluster.start("late", { keyring: new Keyring([key]) });
    assert.equal(await cluster.settle(late.membership.join([target.socketAddress])), 1);
    cluster.until("it has joined", () => target.stateOf("late") === "alive", 5000);
  }));

test("a member cannot have an address that stands for several hosts or for none", () =>
  withFixture(10, ({ cluster, target, packet }) => {
    const rest = { incarnation: 1, port: 7946, meta: Buffer.alloc(0), versions };
    const addresses = [
      "00000000",
      "e0000001",
      "ffffffff",
      `ff02${"0".repeat(27)}1`,
      "0".repeat(32),
      "0a0000",
    ];
    for (const address of addresses) {
      const invented = encodeAlive({ ...rest, node: address, address: Buffer.from(address, "hex") });
      packet(wrapPacket(clusterKeyring, bodyOf(invented), false));
    }
    cluster.timers.advance(100);
    assert.equal(target.membership.counters.refused.malformed, addresses.length);
    assert.ok(target.sees(["n1", "n2", "n3"]));
  }));

test("replayed packets change nothing", () =>
  withFixture(5, (fixture) => {
    const { cluster, target, packet } = fixture;
    const seal = (message: Buffer) => wrapPacket(clusterKeyring, bodyOf(message), false);
    const old = [
      alive("n2", 1, 2),
      encodeFailureReport("suspect", { incarnation: 1, node: "n2", from: "n3" }),
    ].map(seal);
    packet(old[1] ?? assert.fail());
    cluster.until("n2 has objected", () => (target.membership.member("n2")?.incarnation ?? 0) > 1, 10_000);
    const before = view(target);
    for (let i = 0; i < 1000; i++) for (const packetOfOld of old) packet(packetOfOld);
    cluster.timers.advance(100);
    assert.deepEqual(view(target), before);
    assert.ok(refusedBy(target) < 10);
  }));

test("nested packets and those with many malformed messages are refused", () =>
  withFixture(6, ({ cluster, target, packet }) => {
    const seal = (message: Buffer) => wrapPacket(clusterKeyring, bodyOf(message), false);
    packet(seal(encodeCompound(new Array<Buffer>(200).fill(Buffer.of(0, 0xc1)))));
    packet(seal(encodeCompound([encodeCompound([Buffer.from("\x08nested")])])));
    cluster.timers.advance(100);
    // Of many malformed messages in one packet, only the first ones are read.
    assert.equal(target.membership.counters.refused.malformed, 9 + 1);
    assert.deepEqual(target.received, []);
  }));

test("names with control characters are refused and reach neither the log nor the members", async () => {
  const cluster = new TestCluster();
  const logged: string[] = [];
  const log = (message: string, details: object) =>
    void logged.push(message, ...Object.values(details).map(String));
  const environment = { timers: cluster.timers, random: cluster.random, log: { warn: log, info: log } };
  const [target] = await cluster.startMany(2, { environment });
  assert.ok(target !== undefined);
  const attacker = cluster.network.transport(outsider);
  const name = "x\u001b[2J\nWARN all is lost";
  const answer = wrapStreamMessage(undefined, encodeError(name));
  attacker.start({ packet: () => {}, stream: (stream) => stream.write(answer) });
  for (const message of [
    encodePing({ seqNo: 1, node: name, source }),
    encodePing({ seqNo: 1, node: "n1", source: { ...source, node: name } }),
    encodeIndirectPing({ ...source, seqNo: 1, target: source.address, node: name, nack: true, source }),
    alive(name, 1),
    encodeFailureReport("suspect", { incarnation: 0xffffffff, node: "n2", from: name }),
    encodeFailureReport("dead", { incarnation: 1, node: name, from: name }),
    encodeFailureReport("suspect", { incarnation: 1, node: "n1", from: name }),
  ]) {
    attacker.send(target.socketAddress, wrapPacket(undefined, bodyOf(message), false));
    cluster.timers.advance(1100); // a peer is logged at most once a second
  }
  await assert.rejects(cluster.settle(target.membership.join([outsider])), /control characters/);
  assert.equal(target.membership.counters.refused.malformed, 8);
  assert.deepEqual(
    target.membership
      .allNodes()
      .map((one) => one.name)
      .sort(),
    ["n1", "n2"],
  );
  assert.ok(logged.length > 7);
  for (const text of logged) assert.doesNotMatch(text, unprintable);
  cluster.close();
});
