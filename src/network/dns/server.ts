import { messageOf, type StartTimer, systemTimer, WeftError } from "../../core/index.ts";
import type { DnsCounters } from "./counters.ts";
import type { Respond } from "./responder.ts";
import { type ConnectionSlots, defaultTcpLimits, type TcpLimits } from "./tcp-connection.ts";
import { listenTcp } from "./tcp-listener.ts";
import { listenUdp } from "./udp-listener.ts";

/** Bound IPv4 UDP and TCP sockets, usually in another network namespace. Their ports may differ. */
export interface ServerFds {
  readonly udpFd: number;
  readonly tcpFd: number;
}

export interface ServerInit extends ServerFds {
  readonly respond: Respond;
  readonly counters: DnsCounters;
  /** Defaults to {@link defaultTcpLimits}. */
  readonly limits?: TcpLimits;
  /** Shared pool of TCP connection slots. By default, only `limits` applies. */
  readonly slots?: ConnectionSlots;
  /** Defaults to system timers. */
  readonly startTimer?: StartTimer;
}

export interface DnsServer {
  /** Stops the server and resolves once its file descriptors are closed. Idempotent. */
  close(): Promise<void>;
}

const unlimited: ConnectionSlots = { take: () => true, release: () => {} };

/**
 * Serves DNS over UDP and TCP. Takes ownership of both file descriptors, closing them in
 * {@link DnsServer.close} or if startup fails. Rejects with KERNEL if either socket is unusable.
 */
export async function serveDns(init: ServerInit): Promise<DnsServer> {
  const { udpFd, tcpFd, respond, counters } = init;
  const limits = init.limits ?? defaultTcpLimits;
  const startTimer = init.startTimer ?? systemTimer;
  const slots = init.slots ?? unlimited;
  // Start both listeners in the same tick, so that neither file descriptor is ever left unowned.
  const [udp, tcp] = await Promise.allSettled([
    listenUdp(udpFd, respond, counters),
    listenTcp(tcpFd, { respond, counters, limits, startTimer, slots }),
  ]);
  const close = async () => {
    await Promise.all([udp, tcp].map((half) => (half.status === "fulfilled" ? half.value() : undefined)));
  };
  if (udp.status === "fulfilled" && tcp.status === "fulfilled") return { close };
  await close();
  if (udp.status === "rejected") throw listenError("UDP", udpFd, udp.reason);
  throw listenError("TCP", tcpFd, tcp.status === "rejected" ? tcp.reason : undefined);
}

function listenError(protocol: string, fd: number, cause: unknown): WeftError {
  const message = `cannot serve DNS over ${protocol} on descriptor ${fd}: ${messageOf(cause)}`;
  return new WeftError("KERNEL", message, { cause });
}
