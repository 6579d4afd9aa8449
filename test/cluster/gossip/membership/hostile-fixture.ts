// A node under attack, and the messages that the attacker starts from. Seeds make the runs repeatable.

import assert from "node:assert/strict";
import { Keyring, type SocketAddress, type StreamEvents } from "../../../../src/cluster/gossip/index.ts";
import {
  encodeAck,
  encodeAlive,
  encodeCompound,
  encodeFailureReport,
  encodeIndirectPing,
  encodeNack,
  encodePing,
  encodePushPull,
  encodeStreamUserMessage,
} from "../../../../src/cluster/gossip/wire/index.ts";
import { parseAddress } from "../../../../src/core/index.ts";
import { type RandomBelow, seededBelow } from "../../../support/seeded-random.ts";
import { TestCluster, type TestNode } from "../cluster-fixture.ts";
import { noSource } from "../wire/no-source.ts";

export const key = Buffer.alloc(32, 5);
export const maxMembers = 300;
export const outsider: SocketAddress = { address: parseAddress("10.9.9.9"), port: 7946 };
export const versions = Uint8Array.of(1, 5, 2, 0, 0, 0);
export const source = { address: Buffer.of(10, 9, 9, 9), port: 7946, node: "n2" };
export const clusterKeyring = new Keyring([key]);
export const foreignKeyring = new Keyring([Buffer.alloc(32, 6)]);

export const alive = (node: string, incarnation: number, last = 3) =>
  encodeAlive({
    incarnation,
    node,
    address: Buffer.of(10, 0, 0, last),
    port: 7946,
    meta: Buffer.alloc(40, 1),
    versions,
  });

/** Valid messages of each type. */
export const honest: readonly Buffer[] = [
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
  alive("outsider", 1),
  Buffer.from("\x08a user's message"),
  encodeCompound([alive("n4", 1), encodeAck({ seqNo: 3, payload: Buffer.alloc(0) })]),
  encodeCompound([alive("n5", 1), alive("n6", 1)]),
];

/** Valid messages for streams. */
export const honestStreams: readonly Buffer[] = [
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

/** Returns the message with up to eight changed bytes, and sometimes truncated, extended or combined. */
export function mutated(message: Buffer, below: RandomBelow): Buffer {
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
  return bytes;
}

export function one(list: readonly Buffer[], below: RandomBelow): Buffer {
  return list[below(list.length)] ?? Buffer.alloc(0);
}

interface Fixture {
  readonly cluster: TestCluster;
  readonly target: TestNode;
  readonly below: RandomBelow;
  /** Sends a packet to the target from an address that is not a member's. */
  readonly packet: (packet: Buffer) => void;
  /** Sends data to the target over a new stream, in two chunks. */
  readonly stream: (bytes: Buffer) => void;
}

export async function withFixture(
  seed: number,
  work: (fixture: Fixture) => Promise<void> | void,
): Promise<void> {
  const cluster = new TestCluster(seed, { delay: [1, 1] });
  const below = seededBelow(seed);
  const keyring = new Keyring([key]);
  const attacker = cluster.network.transport(outsider);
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

export const view = ({ membership }: TestNode) =>
  membership
    .allNodes()
    .map(({ name, state, incarnation, address }) => `${name} ${state} ${incarnation} ${address}`);

/** Checks that the target keeps its limits and still probes. */
export function assertWell({ target, cluster }: Fixture): void {
  const { membership } = target;
  assert.ok(membership.allNodes().length <= maxMembers);
  assert.ok(membership.queueLength <= maxMembers);
  const before = membership.counters.packetsSent;
  cluster.timers.advance(5000);
  assert.ok(membership.counters.packetsSent > before, "it still probes");
}

export const refusedBy = ({ membership }: TestNode) =>
  Object.values(membership.counters.refused).reduce((a, b) => a + b, 0);
