import { setTimeout as delay } from "node:timers/promises";
import { parseAddress } from "../../../src/core/index.ts";
import { isKernelError, socketAddress } from "../../../src/linux/kernel/index.ts";
import * as sys from "../../../src/linux/kernel/syscalls.ts";
import type { PortProtocol } from "../../../src/network/ports/index.ts";
import { IPPROTO_SCTP } from "../../support/kernel-needs.ts";
import type { NamedNetns } from "../../support/named-netns.ts";

export const taskPort = 80;

/** The destination and socket options of a client flow. */
export interface FlowOptions {
  readonly address: string;
  readonly port?: number;
  readonly protocol?: PortProtocol;
  /** The source address and port to bind. Several flows may share them. */
  readonly from?: readonly [address: string, port: number];
  readonly timeoutMs?: number;
  /** The fwmark to set on the client socket. */
  readonly mark?: number;
}

/** From asm-generic/socket.h. */
const SO_MARK = 36;

/** Opens a non-blocking socket for the family of `address`. Uses syscalls because Node has no SCTP. */
export function openSocket(netns: NamedNetns, address: string, protocol: PortProtocol): number {
  const family = address.includes(":") ? sys.AF_INET6 : sys.AF_INET;
  const type = (protocol === "udp" ? sys.SOCK_DGRAM : sys.SOCK_STREAM) | sys.SOCK_NONBLOCK;
  const fd = netns.run(() => sys.socket(family, type, protocol === "sctp" ? IPPROTO_SCTP : 0));
  sys.setsockopt(fd, sys.SOL_SOCKET, sys.SO_REUSEADDR, 1);
  return fd;
}

/** Sends a line on an open flow and returns the reply. Throws KernelError if refused or reset. */
export type RoundTrip = () => Promise<string>;

/** Opens a flow from a namespace, runs `work` with it, then closes it. */
export async function withFlow<T>(
  netns: NamedNetns,
  call: FlowOptions,
  work: (ask: RoundTrip) => Promise<T>,
): Promise<T> {
  const { address, port = taskPort, protocol = "tcp", from, mark, timeoutMs = 30_000 } = call;
  const what = `${protocol} from ${netns.name} to ${address} port ${port}`;
  using socket = sys.own(openSocket(netns, address, protocol));
  if (mark !== undefined) sys.setsockopt(socket.fd, sys.SOL_SOCKET, SO_MARK, mark);
  if (from !== undefined) sys.bind(socket.fd, socketAddress(parseAddress(from[0]), from[1]), what);
  sys.connectNow(socket.fd, socketAddress(parseAddress(address), port), what);
  return await work(async () => {
    const reply = Buffer.alloc(256);
    let sent: number | undefined;
    for (const deadline = Date.now() + timeoutMs; Date.now() < deadline; await delay(1)) {
      if (sent === undefined) sent = sendLine(socket.fd, protocol);
      const length = sys.recvNow(socket.fd, reply, what);
      if (length === 0) break;
      if (length !== undefined) return reply.toString("utf8", 0, length);
    }
    throw new Error(`no reply: ${what}`);
  });
}

/** Sends one request on a new flow and returns the reply. */
export function ask(netns: NamedNetns, call: FlowOptions): Promise<string> {
  return withFlow(netns, call, (once) => once());
}

/** Sends a newline. Returns undefined if the connection is not established yet. */
function sendLine(fd: number, protocol: PortProtocol): number | undefined {
  try {
    return sys.sendNow(fd, Buffer.from("\n"), 1);
  } catch (error) {
    if (protocol === "sctp" && isKernelError(error, "EPIPE")) return undefined; // TCP returns EAGAIN
    throw error;
  }
}
