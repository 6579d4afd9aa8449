// The expected bytes were generated with go-msgpack v2 and with Go's crypto/aes.

import assert from "node:assert/strict";
import { test } from "node:test";
import {
  bodyOf,
  decodeAck,
  decodeAlive,
  decodeCompound,
  decodeFailureReport,
  decodeIndirectPing,
  decodeNack,
  decodePing,
  encodeAck,
  encodeAlive,
  encodeCompound,
  encodeFailureReport,
  encodeIndirectPing,
  encodeNack,
  encodePing,
  Keyring,
  MsgpackReader,
  MsgpackWriter,
  openPacket,
  readPushNode,
  readPushPullHead,
  wrapPacket,
  writePushNode,
  writePushPullHead,
} from "../../../../src/cluster/gossip/wire/index.ts";
import { noSource } from "./no-source.ts";

const bytes = (hex: string) => Buffer.from(hex.replaceAll(" ", ""), "hex");
const none = new Uint8Array(0);
const ping = "0082a44e6f6465a26e31a55365714e6f01";
const alive =
  "0486a441646472a40a000001ab496e6361726e6174696f6e01a44d657461c0a44e6f6465a26e31a4506f7274cd1f0aa356736ea6010502000000";
const aliveMessage = {
  incarnation: 1,
  node: "n1",
  address: Buffer.of(10, 0, 0, 1),
  port: 7946,
  meta: none,
  versions: Buffer.of(1, 5, 2, 0, 0, 0),
};
const source = { address: Buffer.of(10, 0, 0, 1), port: 7946, node: "n1" };
const indirect = { seqNo: 2, target: Buffer.of(10, 0, 0, 3), port: 7946, node: "n3", nack: true, source };

/** Messages with their expected bytes, their encoder and decoder, and the decoded value. */
const messages = [
  {
    name: "ping",
    hex: ping,
    write: () => encodePing({ seqNo: 1, node: "n1", source: noSource }),
    read: decodePing,
    says: { seqNo: 1, node: "n1", source: noSource },
  },
  {
    name: "ping with its source",
    hex: "0085a44e6f6465a26e31a55365714e6fce00011170aa536f7572636541646472a40a000001aa536f757263654e6f6465a26e32aa536f75726365506f7274cd1f0a",
    write: () => encodePing({ seqNo: 70000, node: "n1", source: { ...source, node: "n2" } }),
    read: decodePing,
    says: { seqNo: 70000, node: "n1", source: { ...source, node: "n2" } },
  },
  {
    name: "indirect ping",
    hex: "0188a44e61636bc3a44e6f6465a26e33a4506f7274cd1f0aa55365714e6f02aa536f7572636541646472a40a000001aa536f757263654e6f6465a26e31aa536f75726365506f7274cd1f0aa6546172676574a40a000003",
    write: () => encodeIndirectPing(indirect),
    read: decodeIndirectPing,
    says: indirect,
  },
  {
    name: "ack",
    hex: "0282a75061796c6f6164c0a55365714e6f01",
    write: () => encodeAck({ seqNo: 1, payload: none }),
    read: decodeAck,
    says: { seqNo: 1, payload: none },
  },
  {
    name: "suspect",
    hex: "0383a446726f6da26e32ab496e6361726e6174696f6e05a44e6f6465a26e31",
    write: () => encodeFailureReport("suspect", { incarnation: 5, node: "n1", from: "n2" }),
    read: decodeFailureReport,
    says: { incarnation: 5, node: "n1", from: "n2" },
  },
  {
    name: "alive",
    hex: alive,
    write: () => encodeAlive(aliveMessage),
    read: decodeAlive,
    says: aliveMessage,
  },
  {
    name: "alive with 40 bytes of meta",
    hex: alive.replace("a44d657461c0", `a44d657461da0028${"ab".repeat(40)}`),
    write: () => encodeAlive({ ...aliveMessage, meta: Buffer.alloc(40, 0xab) }),
    read: decodeAlive,
    says: { ...aliveMessage, meta: Buffer.alloc(40, 0xab) },
  },
  {
    name: "nack",
    hex: "0b81a55365714e6fcd012c",
    write: () => encodeNack(300),
    read: decodeNack,
    says: 300,
  },
] as const;

/** Converts byte arrays to text, so that Buffers and other byte arrays compare as equal. */
const plain = (value: unknown): unknown =>
  JSON.parse(JSON.stringify(value, (_key, one) => (isBytes(one) ? [...bytesOf(one)].join(",") : one)));
const isBytes = (one: unknown) =>
  one instanceof Uint8Array || (one as { type?: string } | null)?.type === "Buffer";
const bytesOf = (one: Uint8Array | { data: number[] }) => (one instanceof Uint8Array ? one : one.data);

for (const { name, hex, write, read, says } of messages) {
  test(`${name} is encoded and decoded as in Go`, () => {
    assert.equal(write().toString("hex"), hex);
    assert.deepEqual(plain(read(new MsgpackReader(bytes(hex), 1))), plain(says));
  });
}

test("the header and a node of a push/pull are encoded and decoded as in Go", () => {
  const head = { nodes: 200, userStateLength: 0, join: true };
  const written = new MsgpackWriter().byte(6);
  writePushPullHead(written, head);
  const hex = "0683a44a6f696ec3a54e6f646573d100c8ac5573657253746174654c656e00";
  assert.equal(written.written.toString("hex"), hex);
  assert.deepEqual(readPushPullHead(new MsgpackReader(bytes(hex), 1)), head);

  const node = new MsgpackWriter();
  writePushNode(node, { ...aliveMessage, state: 0 });
  const nodeHex =
    "87a441646472a40a000001ab496e6361726e6174696f6e01a44d657461c0a44e616d65a26e31a4506f7274cd1f0aa5537461746500a356736ea6010502000000";
  assert.equal(node.written.toString("hex"), nodeHex);
  const reader = new MsgpackReader(Buffer.concat([bytes(nodeHex), Buffer.from("state of the user")]));
  assert.deepEqual(plain(readPushNode(reader)), plain({ ...aliveMessage, state: 0 }));
  assert.equal(reader.rest.toString(), "state of the user"); // the reader stops after the node
});

test("a compound is encoded and decoded as in Go", () => {
  const hex = `07020011003a${ping}${alive}`;
  assert.equal(encodeCompound([bytes(ping), bytes(alive)]).toString("hex"), hex);
  const parts: string[] = [];
  const cutOff = decodeCompound(bytes(hex), 1, hex.length / 2, (start, end) =>
    parts.push(hex.slice(2 * start, 2 * end)),
  );
  assert.deepEqual([parts, cutOff], [[ping, alive], 0]);
});

const keyring = new Keyring([Buffer.from("0123456789abcdef")], () => Buffer.from("NONCE-12byte"));
const packets = [
  { name: "a CRC", keyring: undefined, crc: true, hex: `0c752fdf22${ping}` },
  {
    name: "AES-GCM",
    keyring,
    crc: false,
    hex: "014e4f4e43452d31326279746512b1691444b239c56017cee7656639b341bc93a72151acb768dba760a2b17f3a32",
  },
];
for (const { name, keyring, crc, hex } of packets) {
  test(`a packet with ${name} is encoded and decoded as in Go`, () => {
    assert.equal(wrapPacket(keyring, bodyOf(bytes(ping)), crc).toString("hex"), hex);
    assert.deepEqual(openPacket(keyring, bytes(hex)), { message: bytes(ping) });
  });
}
