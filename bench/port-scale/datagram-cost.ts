import { parseAddress } from "../../src/core/index.ts";
import { socketAddress } from "../../src/linux/kernel/index.ts";
import * as sys from "../../src/linux/kernel/syscalls.ts";
import { bindIn } from "../../test/network/ports/netns-sockets.ts";
import { type NamedNetns, namedNetns } from "../../test/support/named-netns.ts";
import { runProgram } from "../../test/support/peers/programs.ts";
import { quantile } from "../measure.ts";

/** Destination ports for new and established flows. Nothing reads them, so only delivery is timed. */
export const [firstSink, knownSink] = [5301, 5302];
/** Source port of the established flow. */
const knownPort = 40_000;

/** Datagrams per timed batch. Kept small so that a batch is rarely preempted. */
const [newBatch, knownBatch] = [30, 100];
/** Number of new flows to start after each conntrack flush. */
const newFlows = 10 * newBatch;

/** A path between two namespaces through a NAT host. */
export interface DatagramPath {
  /** The namespace that performs NAT. */
  readonly host: string;
  /** Client namespace and source address. */
  readonly client: string;
  readonly from: string;
  /** Destination address that the client sends to. */
  readonly address: string;
  /** Server namespace, its bind address, and the client address as the server sees it. */
  readonly server: string;
  readonly at: string;
  readonly seen: string;
}

/**
 * Times datagrams along one path. A veth pair delivers packets synchronously on the sender's CPU, so the
 * duration of the send call covers the whole path.
 */
export class DatagramSender {
  readonly #path: DatagramPath;
  readonly #sinks: readonly number[];
  readonly #known: number;
  readonly #new: readonly number[];

  private constructor(
    path: DatagramPath,
    sinks: readonly number[],
    known: number,
    others: readonly number[],
  ) {
    this.#path = path;
    this.#sinks = sinks;
    this.#known = known;
    this.#new = others;
  }

  /** Opens the sockets and establishes one flow by sending a datagram in each direction. */
  static open(path: DatagramPath): DatagramSender {
    const [client, server] = [namedNetns("client", path.client), namedNetns("server", path.server)];
    const sinks = [firstSink, knownSink].map((port) => bindIn(server, path.at, port, sys.SOCK_DGRAM));
    const known = connected([client, path.from, knownPort], path.address, knownSink);
    const others = Array.from({ length: newFlows }, () =>
      connected([client, path.from, 0], path.address, firstSink),
    );
    const sender = new DatagramSender(path, sinks, known, others);
    sys.send(known, datagram, "send", "an established flow");
    const [, sink = -1] = sinks;
    sys.connect(sink, socketAddress(parseAddress(path.seen), knownPort), path.seen);
    sys.send(sink, datagram, "send", "an established flow");
    return sender;
  }

  /** Returns the time per datagram on the established flow, in µs. */
  known(): number {
    const start = performance.now();
    for (let i = 0; i < knownBatch; i++) sys.send(this.#known, datagram, "send", "an established flow");
    return ((performance.now() - start) * 1000) / knownBatch;
  }

  /** Flushes conntrack, then returns the median time for the first datagram of a flow, in µs. */
  async first(): Promise<number> {
    await runProgram(this.#path.host, "conntrack", ["--flush"]);
    const times: number[] = [];
    for (let offset = 0; offset < newFlows; offset += newBatch) {
      const flows = this.#new.slice(offset, offset + newBatch);
      const start = performance.now();
      for (const fd of flows) sys.send(fd, datagram, "send", "a new flow");
      times.push(((performance.now() - start) * 1000) / newBatch);
    }
    return quantile(times, 0.5);
  }

  close(): void {
    for (const fd of [...this.#sinks, this.#known, ...this.#new]) sys.close(fd);
  }
}

const datagram = Buffer.alloc(32);

function connected(
  [from, source, port]: readonly [from: NamedNetns, own: string, port: number],
  address: string,
  to: number,
): number {
  const fd = bindIn(from, source, port, sys.SOCK_DGRAM);
  sys.connect(fd, socketAddress(parseAddress(address), to), `${address}:${to}`);
  return fd;
}
