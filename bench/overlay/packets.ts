import { parseAddress } from "../../src/core/index.ts";
import { socketAddress } from "../../src/linux/kernel/index.ts";
import * as sys from "../../src/linux/kernel/syscalls.ts";
import { bindIn } from "../../test/network/ports/netns-sockets.ts";
import { namedNetns } from "../../test/support/named-netns.ts";
import { quantile } from "../measure.ts";
import type { OverlayHosts } from "./hosts.ts";

const port = 5300;
/** Packets per timed batch. Kept small so that a batch is rarely preempted. */
const batchSize = 10;
/** Batches per measurement. The first few run with cold CPU caches. */
const batches = 31;
const payload = Buffer.alloc(32);

/**
 * Sends packets from client to server, with both sockets in this process. A veth delivers a packet
 * synchronously within the send syscall, so each timing covers the full path with no wakeup latency.
 */
export class PacketBench {
  /** A server socket that is never read. Datagrams are dropped once its buffer is full. */
  readonly #sink: number;
  readonly #datagrams: number;
  readonly #client: number;
  readonly #server: number;

  constructor({ clientNetns, serverNetns, address }: OverlayHosts) {
    const [client, server] = [namedNetns("client", clientNetns), namedNetns("server", serverNetns)];
    const to = socketAddress(parseAddress(address), port);
    this.#sink = bindIn(server, address, port, sys.SOCK_DGRAM);
    this.#datagrams = bindIn(client, "0.0.0.0", 0, sys.SOCK_DGRAM);
    sys.connect(this.#datagrams, to, address);
    const listening = bindIn(server, address, port, sys.SOCK_STREAM);
    sys.listen(listening, 1);
    this.#client = bindIn(client, "0.0.0.0", 0, sys.SOCK_STREAM);
    sys.connect(this.#client, to, address);
    const accepted = sys.acceptNow(listening);
    sys.close(listening);
    if (accepted === undefined) throw new Error(`no connection to ${address}`);
    this.#server = accepted;
  }

  /** Returns the client-to-server rate in datagrams per second. */
  datagramRate(): number {
    return 1e6 / medianTime(() => sys.send(this.#datagrams, payload, "send", "a datagram"));
  }

  /** Returns the round-trip time on an established TCP connection, in µs. */
  requestTime(): number {
    return medianTime(() => {
      sys.send(this.#client, payload, "send", "a request");
      receive(this.#server);
      sys.send(this.#server, payload, "send", "a response");
      receive(this.#client);
    });
  }

  close(): void {
    for (const fd of [this.#sink, this.#datagrams, this.#client, this.#server]) sys.close(fd);
  }
}

/** Busy-waits for one message. */
function receive(fd: number): void {
  const buffer = Buffer.allocUnsafe(payload.length);
  while (sys.recvNow(fd, buffer, "a message") === undefined);
}

/** Returns the median duration of `work`, in µs. */
function medianTime(work: () => void): number {
  const samples = Array.from({ length: batches }, () => {
    const start = performance.now();
    for (let i = 0; i < batchSize; i++) work();
    return ((performance.now() - start) * 1000) / batchSize;
  });
  return quantile(samples, 0.5);
}
