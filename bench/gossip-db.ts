import { createServer, connect as dial, type Server } from "node:net";
import type { Cluster, Member } from "../src/cluster/gossip/cluster.ts";
import { type GossipEnv, systemTimers } from "../src/cluster/gossip/environment.ts";
import { NetworkDb } from "../src/cluster/gossip/networkdb/index.ts";
import { parseAddress, systemRandom } from "../src/core/index.ts";
import { memoryInUse } from "./measure.ts";

export const gossipDbPart = "gossip-db";

/** Memory and sync cost of a large NetworkDb table. */
export interface GossipDbFigures {
  readonly entries: number;
  readonly valueBytes: number;
  /** Heap and buffer growth on the writing node and on the joining node. */
  readonly writerBytes: number;
  readonly joinerBytes: number;
  /** Duration of joinNetwork, over TCP on loopback with both nodes in this process. */
  readonly joinMs: number;
  /** Combined CPU time of both nodes during joinNetwork. Largely unaffected by background load. */
  readonly joinCpuMs: number;
  readonly sentBytes: number;
  /** Longest event loop iteration. */
  readonly maxTurnMs: number;
}

const entries = 100_000;
const valueBytes = 64;

/** Writes a large table on one node, then has a second node join the network. */
export async function gossipDb(): Promise<GossipDbFigures> {
  const [writer, joiner] = [await LoopbackNode.open("writer"), await LoopbackNode.open("joiner")];
  try {
    LoopbackNode.introduce(writer, joiner);
    const empty = memoryInUse();
    void writer.db.joinNetwork("n1");
    for (let i = 0; i < entries; i++)
      writer.db.create(
        "n1",
        "endpoint_table",
        `endpoint-${i}`.padEnd(25, "x"),
        new Uint8Array(valueBytes).fill(i),
      );
    await new Promise((resolve) => setTimeout(resolve, 1_000)); // with no other members, queued broadcasts get dropped
    const written = memoryInUse();
    joiner.db.mergeState(writer.db.localState(true), true); // sync network membership to the joiner
    const loop = watchEventLoop();
    const start = performance.now();
    const cpuBefore = process.cpuUsage();
    await joiner.db.joinNetwork("n1");
    const joinMs = performance.now() - start;
    const cpu = process.cpuUsage(cpuBefore);
    const joinCpuMs = (cpu.user + cpu.system) / 1000;
    const maxTurnMs = loop.end();
    const found = joiner.db.list("n1", "endpoint_table").length;
    if (found !== entries) throw new Error(`unexpected entry count on the joining node: ${found}`);
    const joined = memoryInUse();
    const sentBytes = writer.db.counters().syncBytesSent;
    const bytes = { writerBytes: written - empty, joinerBytes: joined - written };
    return { entries, valueBytes, ...bytes, joinMs, joinCpuMs, sentBytes, maxTurnMs };
  } finally {
    writer.close();
    joiner.close();
  }
}

export function gossipDbTable(figures: GossipDbFigures): readonly string[] {
  const { entries, valueBytes, writerBytes, joinerBytes, joinMs, joinCpuMs, sentBytes, maxTurnMs } = figures;
  const megabytes = (bytes: number) => `${(bytes / 1e6).toFixed(1)} MB`;
  const rows = [
    [`memory of ${entries} entries of ${valueBytes} bytes, on the writer`, megabytes(writerBytes)],
    ["  on a replica", megabytes(joinerBytes)],
    ["bulk sync to a joining node over loopback", `${(joinMs / 1000).toFixed(2)} s`],
    ["  CPU time of both nodes", `${(joinCpuMs / 1000).toFixed(2)} s`],
    ["  bytes sent", megabytes(sentBytes)],
    ["  longest event loop stall, both nodes in one process", `${maxTurnMs.toFixed(0)} ms`],
  ];
  return rows.map(([what = "", figure = ""]) => what.padEnd(70) + figure.padStart(12));
}

/** A node with a static member list that opens a new TCP connection for each message. */
class LoopbackNode implements Cluster {
  readonly self: string;
  readonly db: NetworkDb;
  readonly #server: Server;
  readonly #others = new Map<string, Member>();

  static async open(name: string): Promise<LoopbackNode> {
    const server = createServer({ allowHalfOpen: false });
    await new Promise<void>((resolve, reject) => {
      server.once("error", reject);
      server.listen(0, "127.0.0.1", resolve);
    });
    return new LoopbackNode(name, server);
  }

  private constructor(name: string, server: Server) {
    this.self = name;
    this.#server = server;
    this.db = new NetworkDb(environment());
    this.db.start(this);
    server.on("connection", (socket) => {
      const chunks: Buffer[] = [];
      socket.on("data", (chunk) => chunks.push(chunk));
      socket.on("end", () => this.db.received(Buffer.concat(chunks)));
      socket.on("error", () => {});
    });
  }

  /** Adds each node to the other's member list. */
  static introduce(a: LoopbackNode, b: LoopbackNode): void {
    for (const [one, other] of [
      [a, b],
      [b, a],
    ] as const) {
      one.#others.set(other.self, other.#member());
      one.db.joined(other.#member());
    }
  }

  members(): readonly Member[] {
    return [this.#member(), ...this.#others.values()];
  }

  member(name: string): Member | undefined {
    return name === this.self ? this.#member() : this.#others.get(name);
  }

  sendPacket(to: Member, message: Uint8Array): void {
    this.sendReliable(to, message).catch(() => {});
  }

  sendReliable(to: Member, message: Uint8Array): Promise<void> {
    return new Promise((resolve, reject) => {
      const socket = dial(to.port, to.address);
      socket.on("error", reject);
      socket.on("close", () => resolve());
      socket.resume();
      socket.end(message);
    });
  }

  close(): void {
    this.db.stop();
    this.#server.close();
  }

  #member(): Member {
    const address = this.#server.address();
    const port = typeof address === "object" && address !== null ? address.port : 0;
    return {
      name: this.self,
      address: parseAddress("127.0.0.1"),
      port,
      meta: new Uint8Array(),
      state: "alive",
    };
  }
}

function environment(): GossipEnv {
  return {
    timers: systemTimers,
    random: systemRandom,
    log: { warn: (message, facts) => console.error(message, facts), info: () => {} },
  };
}

/** Times event loop iterations. `end` stops measuring and returns the longest, in ms. */
function watchEventLoop(): { end(): number } {
  let last = performance.now();
  let longest = 0;
  let next: NodeJS.Immediate;
  const tick = () => {
    const now = performance.now();
    longest = Math.max(longest, now - last);
    last = now;
    next = setImmediate(tick);
  };
  next = setImmediate(tick);
  return {
    end: () => {
      clearImmediate(next);
      return longest;
    },
  };
}
