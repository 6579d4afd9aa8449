// Hostile packets and streams, with and without the cluster's key. Seeds make the runs repeatable.
import assert from "node:assert/strict";
import { test } from "node:test";
import { parseAddress, unprintable } from "../../../src/core/index.ts";
import { Keyring, type SocketAddress, type StreamEvents } from "../../../src/gossip/index.ts";
import {
  bodyOf,
  compress,
  type Envelope,
  encodeAck,
  encodeAlive,
  encodeCompound,
  encodeError,
  encodeFailureReport,
  encodeIndirectPing,
  encodeNack,
  encodePing,
  encodePushPull,
  encodeStreamUserMessage,
  noSource,
  wrapPacket,
  wrapStreamMessage,
} from "../../../src/gossip/wire/index.ts";
import { type RandomBelow, seededBelow } from "../../seeded-random.ts";
import { TestCluster, type TestNode } from "../cluster-fixture.ts";
import { plainEnvelope } from "../wire/plain-envelope.ts";

const key = Buffer.alloc(32, 5);
const maxMembers = 300;
const stranger: SocketAddress = { address: parseAddress("10.9.9.9"), port: 7946 };
const versions = Uint8Array.of(1, 5, 2, 0, 0, 0);
const source = { address: Buffer.of(10, 9, 9, 9), port: 7946, node: "n2" };
const envelope: Envelope = { ...plainEnvelope, keyring: new Keyring([key]) };
const foreignEnvelope: Envelope = { ...envelope, keyring: new Keyring([Buffer.alloc(32, 6)]) };

const alive = (node: string, incarnation: number, last = 3) =>
  encodeAlive({
    incarnation,
    node,
    address: Buffer.of(10, 0, 0, last),
    port: 7946,
    meta: Buffer.alloc(40, 1),
    versions,
  });

/** Valid messages of each type. */
const honest: readonly Buffer[] = [
  encodePing({ seqNo: 7, node: "n1", source }),
  encodePing({ seqNo: 8, node: "", source: noSource }),
  encodeIndirectPing({
    seqNo: 9,
    target: Buffer.of(10, 0, 0, 2),
    port: 7946,
    node: "n2",
    nack: true,
    source,
  }),
  encodeAck({ seqNo: 1, payload: Buffer.from("payload") }),
  encodeNack(1),
  encodeFailureReport("suspect", { incarnation: 1, node: "n2", from: "n3" }),
  encodeFailureReport("dead", { incarnation: 1, node: "n3", from: "n3" }),
  encodeFailureReport("suspect", { incarnation: 1, node: "n1", from: "n3" }),
  alive("n2", 2, 2),
  alive("stranger", 1),
  Buffer.from("\x08a user's message"),
  encodeCompound([alive("n4", 1), encodeAck({ seqNo: 3, payload: Buffer.alloc(0) })]),
  compress(encodeCompound([alive("n5", 1), alive("n6", 1)])),
];

/** Valid messages for streams. */
const honestStreams: readonly Buffer[] = [
  encodePushPull({
    join: true,
    userState: Buffer.from("state"),
    nodes: [1, 2, 3].map((n) => ({
      node: `m${n}`,
      incarnation: 1,
      address: Buffer.of(10, 0, 1, n),
      port: 7946,
      meta: Buffer.alloc(0),
      versions,
      state: n,
    })),
  }),
  encodePing({ seqNo: 4, node: "n1", source }),
  encodeStreamUserMessage(Buffer.from("long".repeat(100))),
];

/** Returns the message with up to eight changed bytes, and sometimes truncated, extended, combined or compressed. */
function mutated(message: Buffer, below: RandomBelow): Buffer {
  let bytes: Buffer = Buffer.from(message);
  for (let changes = below(9); changes > 0 && bytes.length > 0; changes--) {
    const at = below(bytes.length);
    bytes[at] = below(3) === 0 ? below(256) : (bytes[at] ?? 0) ^ (1 << below(8));
  }
  const shape = below(10);
  if (shape === 0) bytes = bytes.subarray(0, below(bytes.length + 1));
  if (shape === 1) bytes = Buffer.concat([bytes, Buffer.alloc(below(300), below(256))]);
  if (shape === 2) bytes = Buffer.concat([bytes, one(honest, below).subarray(below(20))]);
  if (shape === 3 && bytes.length < 60_000) bytes = encodeCompound([bytes, one(honest, below)]);
  if (shape === 4) bytes = compress(bytes);
  return bytes;
}

function one(list: readonly Buffer[], below: RandomBelow): Buffer {
  return list[below(list.length)] ?? Buffer.alloc(0);
}

interface Scene {
  readonly cluster: TestCluster;
  readonly target: TestNode;
  readonly below: RandomBelow;
  /** Sends a packet to the target from an address that is not a member's. */
  readonly packet: (packet: Buffer) => void;
  /** Sends data to the target over a new stream, in two chunks. */
  readonly stream: (bytes: Buffer) => void;
}

async function withScene(seed: number, work: (scene: Scene) => Promise<void> | void): Promise<void> {
  const cluster = new TestCluster(seed, { delay: [1, 1] });
  const below = seededBelow(seed);
  const keyring = new Keyring([key]);
  const attacker = cluster.network.transport(stranger);
  const silent: StreamEvents = { data: () => {}, closed: () => {} };
  attacker.start({ packet: () => {}, stream: (stream) => stream.listen(silent) });
  try {
    const [target] = await cluster.startMany(3, { keyring, maxMembers });
    if (target === undefined) throw new Error("no node");
    const { socketAddress } = target;
    const packet = (bytes: Buffer) => attacker.send(socketAddress, bytes);
    const stream = (bytes: Buffer) => {
      attacker.dial(socketAddress, {
        failed: () => {},
        opened: (opened) => {
          opened.listen(silent);
          const cut = below(bytes.length + 1);
          opened.write(bytes.subarray(0, cut));
          opened.write(bytes.subarray(cut));
        },
      });
    };
    await work({ cluster, target, below, packet, stream });
  } finally {
    cluster.close();
    await attacker.close();
  }
}

const view = ({ membership }: TestNode) =>
  membership
    .allNodes()
    .map(({ name, state, incarnation, address }) => `${name} ${state} ${incarnation} ${address}`);

/** Checks that the target keeps its limits and still probes. */
function assertWell({ target, cluster }: Scene): void {
  const { membership } = target;
  assert.ok(membership.allNodes().length <= maxMembers);
  assert.ok(membership.queueLength <= maxMembers);
  const before = membership.counters.packetsSent;
  cluster.timers.advance(5000);
  assert.ok(membership.counters.packetsSent > before, "it still probes");
}

const refusedBy = ({ membership }: TestNode) =>
  Object.values(membership.counters.refused).reduce((a, b) => a + b, 0);

test("100,000 mutated packets without the key change nothing and are counted", () =>
  withScene(1, (scene) => {
    const { cluster, target, below, packet } = scene;
    const before = view(target);
    const count = 100_000;
    for (let i = 0; i < count; i++) {
      const body = bodyOf(mutated(one(honest, below), below));
      const plain = wrapPacket(plainEnvelope, body, below(2) === 0);
      const sealed = wrapPacket(
        below(2) === 0 ? envelope : foreignEnvelope,
        bodyOf(one(honest, below)),
        false,
      );
      // One flipped bit makes an encrypted packet as invalid as another key does.
      const at = 1 + below(sealed.length - 1); // the first byte, the version, is not authenticated
      sealed[at] = (sealed[at] ?? 0) ^ (1 << below(8));
      packet(i % 2 === 0 ? plain : sealed);
      if (i % 1000 === 0) cluster.timers.advance(20);
    }
    cluster.timers.advance(1000);
    assert.deepEqual(view(target), before);
    assert.deepEqual(target.received, []);
    assert.equal(
      target.membership.counters.refused.undecryptable,
      count - target.membership.counters.refused.label,
    );
    assertWell(scene);
  }));

test("100,000 mutated messages that are encrypted correctly do not crash a node or fill its memory", () =>
  withScene(2, (scene) => {
    const { cluster, target, below, packet } = scene;
    for (let i = 0; i < 100_000; i++) {
      packet(wrapPacket(envelope, bodyOf(mutated(one(honest, below), below)), below(2) === 0));
      if (i % 500 === 0) cluster.timers.advance(20);
    }
    cluster.timers.advance(1000);
    const { refused } = target.membership.counters;
    for (const why of ["malformed", "unknownType", "wrongNode", "conflict", "outOfRange"] as const)
      assert.ok(refused[why] > 0, why);
    assertWell(scene);
  }));

test("20,000 mutated streams do not crash a node or fill its memory", () =>
  withScene(3, (scene) => {
    const { cluster, target, below, stream } = scene;
    for (let i = 0; i < 20_000; i++) {
      const message = mutated(one(honestStreams, below), below);
      const isSealed = i % 2 === 0;
      const wrapped = wrapStreamMessage(
        { ...(isSealed ? envelope : plainEnvelope), compress: below(3) === 0 },
        message,
        true,
      );
      stream(isSealed && below(4) === 0 ? mutated(wrapped, below) : wrapped);
      if (i % 50 === 0) cluster.timers.advance(10);
      if (i % 2000 === 0) cluster.timers.advance(11_000); // lets incomplete streams time out
    }
    cluster.timers.advance(30_000);
    const { refused, streamsAccepted } = target.membership.counters;
    assert.equal(streamsAccepted >= 20_000, true);
    for (const why of ["undecryptable", "malformed"] as const) assert.ok(refused[why] > 0, why);
    assertWell(scene);
  }));

test("floods of invented nodes, ping requests and false reports are limited and counted", () =>
  withScene(4, (scene) => {
    const { cluster, target, packet } = scene;
    const seal = (message: Buffer) => wrapPacket(envelope, bodyOf(message), false);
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
    assertWell(scene);
  }));

test("a node can refute again after forged reports have used up its incarnations", () =>
  withScene(10, ({ cluster, target, packet }) => {
    const suspect = (incarnation: number) => {
      const report = encodeFailureReport("suspect", { incarnation, node: "n1", from: "n3" });
      packet(wrapPacket(envelope, bodyOf(report), false));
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
  withScene(9, async ({ cluster, target, packet }) => {
    const phantom = {
      node: "phantom",
      incarnation: 1,
      address: source.address,
      port: 1,
      meta: Buffer.alloc(0),
    };
    const strange = encodeAlive({ ...phantom, versions: Uint8Array.of(5, 5, 5, 0, 0, 0) });
    packet(wrapPacket(envelope, bodyOf(strange), false));
    cluster.timers.advance(100);
    assert.equal(target.membership.counters.refused.protocol, 1);
    const late = cluster.start("late", { keyring: new Keyring([key]) });
    assert.equal(await cluster.settle(late.membership.join([target.socketAddress])), 1);
    cluster.until("it has joined", () => target.stateOf("late") === "alive", 5000);
  }));

test("a member cannot have an address that stands for several hosts or for none", () =>
  withScene(10, ({ cluster, target, packet }) => {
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
      packet(wrapPacket(envelope, bodyOf(invented), false));
    }
    cluster.timers.advance(100);
    assert.equal(target.membership.counters.refused.malformed, addresses.length);
    assert.ok(target.sees(["n1", "n2", "n3"]));
  }));

test("replayed packets change nothing", () =>
  withScene(5, (scene) => {
    const { cluster, target, packet } = scene;
    const seal = (message: Buffer) => wrapPacket(envelope, bodyOf(message), false);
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

test("decompression bombs and nested packets are refused", () =>
  withScene(6, ({ cluster, target, packet }) => {
    const seal = (message: Buffer) => wrapPacket(envelope, bodyOf(message), false);
    const bomb = compress(Buffer.alloc(4 << 20));
    assert.ok(bomb.length < 60_000);
    packet(seal(bomb));
    packet(seal(compress(compress(Buffer.from("\x08twice")))));
    packet(seal(encodeCompound(new Array<Buffer>(200).fill(compress(Buffer.alloc(60_000))))));
    packet(seal(encodeCompound([encodeCompound([Buffer.from("\x08nested")])])));
    cluster.timers.advance(100);
    // Of many malformed messages in one packet, only the first ones are read.
    assert.equal(target.membership.counters.refused.malformed, 1 + 1 + 9 + 1);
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
  const attacker = cluster.network.transport(stranger);
  const name = "x\u001b[2J\nWARN all is lost";
  const answer = wrapStreamMessage(plainEnvelope, encodeError(name), false);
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
    attacker.send(target.socketAddress, wrapPacket(plainEnvelope, bodyOf(message), false));
    cluster.timers.advance(1100); // a peer is logged at most once a second
  }
  await assert.rejects(cluster.settle(target.membership.join([stranger])), /control characters/);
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
