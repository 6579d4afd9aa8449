import { parseAddress } from "../../src/core/index.ts";
import { socketAddress } from "../../src/kernel/index.ts";
import * as sys from "../../src/kernel/syscalls.ts";
import { runProgram } from "../../test/peers/programs.ts";
import { type Place, placeAt } from "../../test/place.ts";
import { bindIn } from "../../test/ports/netns-sockets.ts";
import { quantile } from "../measure.ts";

/** Ports of sockets that are never read, so timing ends when a datagram is queued or dropped. */
export const [firstSink, knownSink] = [5301, 5302];
/** Source port of the established flow. */
const knownPort = 40_000;

/** Datagrams per timed batch. Kept small so that a batch is rarely preempted. */
const [newAtOnce, knownAtOnce] = [30, 100];
/** Number of new flows to start after each conntrack flush. */
const newFlows = 10 * newAtOnce;

/** A path between two namespaces through a NAT host. */
export interface DatagramWay {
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
  readonly #way: DatagramWay;
  readonly #sinks: readonly number[];
  readonly #known: number;
  readonly #new: readonly number[];

  private constructor(way: DatagramWay, sinks: readonly number[], known: number, others: readonly number[]) {
    this.#way = way;
    this.#sinks = sinks;
    this.#known = known;
    this.#new = others;
  }

  /** Opens the sockets and establishes one flow by sending a datagram in each direction. */
  static open(way: DatagramWay): DatagramSender {
    const [client, server] = [placeAt("client", way.client), placeAt("server", way.server)];
    const sinks = [firstSink, knownSink].map((port) => bindIn(server, way.at, port, sys.SOCK_DGRAM));
    const known = connected([client, way.from, knownPort], way.address, knownSink);
    const others = Array.from({ length: newFlows }, () =>
      connected([client, way.from, 0], way.address, firstSink),
    );
    const sender = new DatagramSender(way, sinks, known, others);
    sys.send(known, datagram, "send", "a known flow");
    const [, sink = -1] = sinks;
    sys.connect(sink, socketAddress(parseAddress(way.seen), knownPort), way.seen);
    sys.send(sink, datagram, "send", "a known flow");
    return sender;
  }

  /** Returns the time per datagram on the established flow, in µs. */
  known(): number {
    const start = performance.now();
    for (let i = 0; i < knownAtOnce; i++) sys.send(this.#known, datagram, "send", "a known flow");
    return ((performance.now() - start) * 1000) / knownAtOnce;
  }

  /** Flushes conntrack, then returns the median time for the first datagram of a flow, in µs. */
  async first(): Promise<number> {
    await runProgram(this.#way.host, "conntrack", ["--flush"]);
    const times: number[] = [];
    for (let begun = 0; begun < newFlows; begun += newAtOnce) {
      const flows = this.#new.slice(begun, begun + newAtOnce);
      const start = performance.now();
      for (const fd of flows) sys.send(fd, datagram, "send", "a new flow");
      times.push(((performance.now() - start) * 1000) / newAtOnce);
    }
    return quantile(times, 0.5);
  }

  close(): void {
    for (const fd of [...this.#sinks, this.#known, ...this.#new]) sys.close(fd);
  }
}

const datagram = Buffer.alloc(32);

function connected(
  [from, own, port]: readonly [from: Place, own: string, port: number],
  address: string,
  to: number,
): number {
  const fd = bindIn(from, own, port, sys.SOCK_DGRAM);
  sys.connect(fd, socketAddress(parseAddress(address), to), `${address}:${to}`);
  return fd;
}
