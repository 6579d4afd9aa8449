import { fork } from "node:child_process";
import { createCipheriv, createDecipheriv, createSecretKey } from "node:crypto";
import { once } from "node:events";
import { fileURLToPath } from "node:url";
import { parseAddress, systemRandom } from "../src/core/index.ts";
import { Keyring, Membership, openSocketTransport, systemTimers } from "../src/gossip/index.ts";
import {
  crcBytes,
  decodeAlive,
  decodeCompound,
  encodeAlive,
  encodeCompound,
  MsgpackReader,
  openPacket,
  wrapPacket,
} from "../src/gossip/wire/index.ts";
import type { IdleOrder, IdleUsage } from "./gossip-node.ts";
import { quantile } from "./measure.ts";

/** The name of this part of the bench. */
export const gossipPart = "gossip";

/** Costs of gossip. */
export interface GossipFigures {
  /** Processor time in µs to build, encrypt, decrypt and decode a packet of 1,400 bytes. */
  readonly packet: {
    readonly aes128: number;
    readonly aes256: number;
    /** The part of `aes128` that node:crypto alone needs for as many bytes. */
    readonly bareAes128: number;
    readonly messages: number;
    readonly bytes: number;
    /** Encoding one message. A node does this once, even if it sends the message many times. */
    readonly message: number;
  };
  /** One node of an idle cluster, in its own process. */
  readonly idle: {
    readonly nodes: number;
    readonly corePercent: number;
    readonly sentPerSecond: number;
    readonly receivedPerSecond: number;
  };
}

/** Measures the packet and the idle node. Takes about a minute. */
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

/** Formats the figures as lines of text. */
export function gossipTable({ packet, idle }: GossipFigures): readonly string[] {
  const kB = (bytes: number) => `${(bytes / 1000).toFixed(2)} kB/s`;
  return [
    `a gossip packet of ${packet.bytes} bytes and ${packet.messages} messages, put together, sealed, opened and read:`,
    `  AES-128 ${packet.aes128.toFixed(1)} µs, AES-256 ${packet.aes256.toFixed(1)} µs (node:crypto alone ${packet.bareAes128.toFixed(1)} µs); writing one message ${packet.message.toFixed(2)} µs`,
    `an idle node among ${idle.nodes}: ${idle.corePercent.toFixed(2)} % of a core, ${kB(idle.sentPerSecond)} sent, ${kB(idle.receivedPerSecond)} received`,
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
/** Together they have about 1,400 bytes. */
const messages = Array.from({ length: 20 }, (_, i) => alive(i));
/** The messages as they wait in the queue. */
const written = messages.map(encodeAlive);
const warmRounds = 5;
const rounds = 15;
const packetsPerRound = 2000;

function makePacket(keyring: Keyring): Buffer {
  return wrapPacket(keyring, encodeCompound(written, crcBytes), true);
}

function packetWork(keyBytes: number): () => void {
  const keyring = new Keyring([Buffer.alloc(keyBytes, 1)]);
  return () => readPacket(keyring, makePacket(keyring));
}

/** Encrypts and decrypts as many bytes with node:crypto alone. */
function bareAes(): () => void {
  const bytes = encodeCompound(written, crcBytes);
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
 * Returns the median processor time of each function in µs. Each round measures all functions, so that none is measured
 * before the JavaScript engine has compiled it.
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

/** Measures one node in its own process, in an encrypted cluster with 99 nodes in this process, on loopback. */
async function idleNode(): Promise<GossipFigures["idle"]> {
  const address = parseAddress("127.0.0.1");
  const log = { warn: () => {}, info: () => {} };
  const here: Membership[] = [];
  const child = fork(fileURLToPath(new URL("./gossip-node.js", import.meta.url)));
  try {
    for (let i = 1; i < nodes; i++) {
      const transport = await openSocketTransport({ bind: { address, port: 0 } });
      const environment = { timers: systemTimers, random: systemRandom, log };
      const one = new Membership({ name: `n${i}`, transport, environment, keyring: new Keyring([key]) });
      one.start();
      const [first] = here;
      if (first !== undefined) await one.join([first.socketAddress]);
      here.push(one);
    }
    const [first] = here;
    if (first === undefined) throw new Error("no node");
    const order: IdleOrder = {
      join: first.socketAddress,
      key: key.toString("base64"),
      nodes,
      settleMs,
      measureMs,
    };
    child.send(order);
    const [usage] = (await once(child, "message")) as [IdleUsage]; // gossip-node.ts sends one
    return { nodes, ...usage };
  } finally {
    child.kill();
    await Promise.all(here.map((one) => one.close()));
  }
}
