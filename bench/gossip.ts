import { fork } from "node:child_process";
import { createCipheriv, createDecipheriv, createSecretKey } from "node:crypto";
import { once } from "node:events";
import { fileURLToPath } from "node:url";
import { Keyring, Membership, openSocketTransport, systemTimers } from "../src/cluster/gossip/index.ts";
import {
  crcBytes,
  decodeAlive,
  decodeCompound,
  encodeAlive,
  encodeCompound,
  MsgpackReader,
  openPacket,
  wrapPacket,
} from "../src/cluster/gossip/wire/index.ts";
import { parseAddress, systemRandom } from "../src/core/index.ts";
import type { IdleConfig, IdleUsage } from "./gossip-node.ts";
import { quantile } from "./measure.ts";

export const gossipPart = "gossip";

/** CPU and bandwidth cost of gossip. */
export interface GossipFigures {
  /** CPU time in µs to build, encrypt, decrypt and decode a 1,400-byte packet. */
  readonly packet: {
    readonly aes128: number;
    readonly aes256: number;
    /** Baseline for `aes128`: the time that node:crypto alone takes for a payload of the same size. */
    readonly bareAes128: number;
    readonly messages: number;
    readonly bytes: number;
    /** Time to encode one message. Retransmissions reuse the encoded form. */
    readonly message: number;
  };
  /** Resource usage of one node in an idle cluster, measured in a separate process. */
  readonly idle: {
    readonly nodes: number;
    readonly corePercent: number;
    readonly sentPerSecond: number;
    readonly receivedPerSecond: number;
  };
}

/** Measures per-packet cost and idle resource usage. Takes about a minute. */
export async function gossipBench(): Promise<GossipFigures> {
  const [aes128 = 0, aes256 = 0, bareAes128 = 0, all = 0] = timesOf([
    packetWork(16),
    packetWork(32),
    bareAes(),
    () => messages.map(encodeAlive),
  ]);
  return {
    packet: {
      aes128,
      aes256,
      bareAes128,
      messages: messages.length,
      bytes: makePacket(new Keyring([Buffer.alloc(16, 1)])).length,
      message: all / messages.length,
    },
    idle: await idleNode(),
  };
}

export function gossipTable({ packet, idle }: GossipFigures): readonly string[] {
  const kB = (bytes: number) => `${(bytes / 1000).toFixed(2)} kB/s`;
  return [
    `a gossip packet of ${packet.bytes} bytes and ${packet.messages} messages, built, encrypted, decrypted and decoded:`,
    `  AES-128 ${packet.aes128.toFixed(1)} µs, AES-256 ${packet.aes256.toFixed(1)} µs (node:crypto alone ${packet.bareAes128.toFixed(1)} µs); writing one message ${packet.message.toFixed(2)} µs`,
    `idle node in a ${idle.nodes}-node cluster: ${idle.corePercent.toFixed(2)}% CPU, ${kB(idle.sentPerSecond)} sent, ${kB(idle.receivedPerSecond)} received`,
    "",
  ];
}

const alive = (i: number) => ({
  incarnation: i,
  node: `node-${i}`,
  address: Buffer.of(10, 0, 0, i),
  port: 7946,
  meta: Buffer.from("meta"),
  versions: Uint8Array.of(1, 5, 2, 0, 0, 0),
});
/** Enough messages to fill a packet of about 1,400 bytes. */
const messages = Array.from({ length: 20 }, (_, i) => alive(i));
/** The encoded messages, as stored in the broadcast queue. */
const encoded = messages.map(encodeAlive);
const warmRounds = 5;
const rounds = 15;
const packetsPerRound = 2000;

function makePacket(keyring: Keyring): Buffer {
  return wrapPacket(keyring, encodeCompound(encoded, crcBytes), true);
}

function packetWork(keyBytes: number): () => void {
  const keyring = new Keyring([Buffer.alloc(keyBytes, 1)]);
  return () => readPacket(keyring, makePacket(keyring));
}

/** Baseline: encrypts and decrypts the same payload directly with node:crypto. */
function bareAes(): () => void {
  const bytes = encodeCompound(encoded, crcBytes);
  const [secret, nonce] = [createSecretKey(Buffer.alloc(16, 1)), Buffer.alloc(12)];
  return () => {
    const cipher = createCipheriv("aes-128-gcm", secret, nonce);
    const sealed = cipher.update(bytes);
    cipher.final();
    const decipher = createDecipheriv("aes-128-gcm", secret, nonce);
    decipher.setAuthTag(cipher.getAuthTag());
    decipher.update(sealed);
    decipher.final();
  };
}

/**
 * Returns the median CPU time of each function, in µs. Every round runs all the functions, so they are all
 * JIT-compiled before measurement starts.
 */
function timesOf(works: readonly (() => unknown)[]): readonly number[] {
  const samples = works.map((): number[] => []);
  for (let round = -warmRounds; round < rounds; round++)
    for (const [index, work] of works.entries()) {
      const start = process.cpuUsage();
      for (let i = 0; i < packetsPerRound; i++) work();
      const { user, system } = process.cpuUsage(start);
      if (round >= 0) samples[index]?.push((user + system) / packetsPerRound);
    }
  return samples.map((list) => quantile(list, 0.5));
}

function readPacket(keyring: Keyring, packet: Buffer): void {
  const opened = openPacket(keyring, packet);
  if (opened.refused !== undefined) throw new Error(`refused: ${opened.refused}`);
  const input = new MsgpackReader(opened.message, 1);
  let read = 0;
  decodeCompound(input.bytes, 1, input.end, (start, end) => {
    input.at = start + 1;
    input.end = end;
    read += decodeAlive(input).incarnation;
  });
  if (read !== messages.reduce((sum, { incarnation }) => sum + incarnation, 0)) throw new Error("misread");
}

const nodes = 100;
const key = Buffer.alloc(32, 7);
const settleMs = 20_000;
const measureMs = 30_000;

/** Measures one idle node of a 100-node encrypted cluster by running it in a separate process. */
async function idleNode(): Promise<GossipFigures["idle"]> {
  const address = parseAddress("127.0.0.1");
  const log = { warn: () => {}, info: () => {} };
  const peers: Membership[] = [];
  const child = fork(fileURLToPath(new URL("./gossip-node.js", import.meta.url)));
  try {
    for (let i = 1; i < nodes; i++) {
      const transport = await openSocketTransport({ bind: { address, port: 0 } });
      const environment = { timers: systemTimers, random: systemRandom, log };
      const one = new Membership({ name: `n${i}`, transport, environment, keyring: new Keyring([key]) });
      one.start();
      const [first] = peers;
      if (first !== undefined) await one.join([first.socketAddress]);
      peers.push(one);
    }
    const [first] = peers;
    if (first === undefined) throw new Error("no nodes were started");
    const config: IdleConfig = {
      join: first.socketAddress,
      key: key.toString("base64"),
      nodes,
      settleMs,
      measureMs,
    };
    child.send(config);
    const [usage] = (await once(child, "message")) as [IdleUsage]; // sent by gossip-node.ts
    return { nodes, ...usage };
  } finally {
    child.kill();
    await Promise.all(peers.map((one) => one.close()));
  }
}
