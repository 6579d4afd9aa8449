import assert from "node:assert/strict";
import { Cipher } from "../../../src/cluster/gossip/cipher.ts";
import { Gossip, type GossipInit, verifyingKeyOf } from "../../../src/cluster/gossip/index.ts";
import { encode, type Request } from "../../../src/cluster/gossip/messages.ts";
import type { Member } from "../../../src/cluster/gossip/peers.ts";
import { type Id, parseAddress } from "../../../src/core/index.ts";
import { MemoryNetwork, type TrafficCounters } from "./simulation/memory-network.ts";
import { seededRandom } from "./simulation/seeded-random.ts";
import { VirtualTime } from "./simulation/virtual-time.ts";

export const idOf = (number: number) => String(number).padEnd(64, "f") as Id; // 64 hexadecimal digits
export const addressOf = (number: number) => parseAddress(`10.16.${number >> 8}.${number & 255}`);
export const socketOf = (number: number) => ({ address: addressOf(number), port: 7946 });
export const signingKeyOf = (number: number) => Buffer.from(idOf(number), "hex").toString("base64url");
export const network = idOf(99_999);
export const gossipKey = Buffer.alloc(32, 7);

/** Gossip nodes, numbered from 0, on a simulated network. Their wall clocks are stuck at 0. */
export class GossipCluster {
  readonly time = new VirtualTime();
  readonly #random = seededRandom(7);
  readonly wire = new MemoryNetwork(this.time, this.#random, { delay: [1, 5] });
  readonly members = new Map<string, Member>();
  readonly warnings: object[] = [];
  readonly #nodes = new Map<number, Gossip>();
  readonly #traffic: TrafficCounters[] = [];
  onChange: (observer: number) => void = () => {};

  /** Records the members without starting them. */
  constructor(size: number) {
    for (let number = 0; number < size; number++) {
      const id = idOf(number);
      this.members.set(id, {
        id,
        address: addressOf(number),
        verifyingKey: verifyingKeyOf(signingKeyOf(number)),
      });
    }
  }

  /** Returns a converged cluster in which each node has published the entry `name`. */
  static async running(size = 3): Promise<GossipCluster> {
    const cluster = new GossipCluster(size);
    for (let number = 0; number < size; number++) cluster.start(number, { name: `node${number}` });
    await cluster.time.run(10_000);
    return cluster;
  }

  /** Returns a node's options, with a new transport at the address of host `at`. */
  initOf(number: number, at = number): GossipInit {
    const transport = this.wire.transport(socketOf(at));
    this.#traffic.push(transport.traffic);
    const log = { warn: (fields: object) => this.warnings.push(fields) };
    return {
      node: idOf(number),
      signingKey: signingKeyOf(number),
      transport,
      environment: { timers: this.time, random: this.#random, log, wallClock: () => 0 },
      keys: [gossipKey],
      members: () => this.members,
      onChange: () => this.onChange(number),
    };
  }

  start(number: number, entries: Readonly<Record<string, string>>, init = this.initOf(number)): Gossip {
    const gossip = new Gossip(init);
    for (const [key, value] of Object.entries(entries)) gossip.set(network, key, value);
    gossip.start();
    this.#nodes.set(number, gossip);
    return gossip;
  }

  node(number: number): Gossip {
    return this.#nodes.get(number) ?? assert.fail(`node ${number} was not started`);
  }

  /** Returns the entries of `owner` as seen by `observer`. */
  view(observer: number, owner: number): Readonly<Record<string, string>> | undefined {
    const entries = this.node(observer).entriesOf(network, idOf(owner));
    return entries && Object.fromEntries(Array.from(entries, ([key, { value }]) => [key, value]));
  }

  isolate(number: number): void {
    this.wire.partition((from, to) => [from.address, to.address].includes(addressOf(number)));
  }

  /** Sends a crafted request. */
  inject(from: number, to: number, request: Request, key = gossipKey): void {
    this.wire.sendPacket(socketOf(from), socketOf(to), new Cipher([key]).seal(encode(["", request])));
  }

  /** Returns the total UDP and TCP payload bytes, and the number of UDP packets. */
  sent(): { readonly bytes: number; readonly packets: number } {
    return {
      bytes: this.#traffic.reduce((sum, one) => sum + one.packetBytesSent + one.streamBytesSent, 0),
      packets: this.#traffic.reduce((sum, one) => sum + one.packetsSent, 0),
    };
  }
}
