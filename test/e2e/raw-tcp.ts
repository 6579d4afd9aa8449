// Real TCP connections whose ends can also send handcrafted segments.

import assert from "node:assert/strict";
import { addressFromBytes, type IpAddress, isIpv4, parseAddress } from "../../src/core/index.ts";
import { socketAddress } from "../../src/linux/kernel/index.ts";
import * as sys from "../../src/linux/kernel/syscalls.ts";
import type { NamedNetns } from "../support/named-netns.ts";
import { packet, tcp } from "../support/packets/index.ts";
import { openSocket } from "./services/flow-client.ts";
import { until } from "./until.ts";

/** From include/uapi/linux/in.h, tcp.h and asm-generic/socket.h. */
const [IPPROTO_RAW, SO_PEERNAME] = [255, 28];
const [TCP_INFO, TCP_REPAIR, TCP_REPAIR_QUEUE, TCP_QUEUE_SEQ] = [11, 19, 20, 21];
const [TCP_REPAIR_ON, TCP_REPAIR_OFF_NO_WP, TCP_RECV_QUEUE, TCP_SEND_QUEUE] = [1, -1, 1, 2];
/** Byte offset of tcpi_segs_in in struct tcp_info. */
const segmentsInAt = 140;

export interface TcpEnd {
  readonly netns: NamedNetns;
  readonly fd: number;
}

export interface TcpRoute {
  readonly from: NamedNetns;
  readonly to: NamedNetns;
  /** What the client connects to. */
  readonly address: string;
  readonly port: number;
  readonly listenPort: number;
}

/** Runs `work` with both ends of a new connection, then resets it. */
export async function withTcpEnds(
  { from, to, address, port, listenPort }: TcpRoute,
  work: (ends: { readonly client: TcpEnd; readonly server: TcpEnd }) => Promise<void>,
): Promise<void> {
  const [listener, client] = [openSocket(to, "::", "tcp"), openSocket(from, address, "tcp")];
  const fds = [listener, client];
  try {
    sys.bind(listener, socketAddress(parseAddress("::"), listenPort), "listener");
    sys.listen(listener, 1);
    sys.connectNow(client, socketAddress(parseAddress(address), port), address);
    const server = await poll("the server accepts the connection", () => sys.acceptNow(listener));
    fds.push(server);
    await work({ client: { netns: from, fd: client }, server: { netns: to, fd: server } });
  } finally {
    const resetOnClose = Buffer.from(Int32Array.of(1, 0).buffer); // struct linger
    for (const fd of fds) {
      sys.setsockoptBytes(fd, sys.SOL_SOCKET, sys.SO_LINGER, resetOnClose);
      sys.close(fd);
    }
  }
}

/** Sends a short text and asserts that it arrives. */
export async function say(from: TcpEnd, to: TcpEnd, text: string): Promise<void> {
  sys.sendNow(from.fd, Buffer.from(text), text.length);
  assert.equal(await receive(to), text);
}

/** Shuts down one direction and asserts that the other end sees it. */
export async function halfClose(from: TcpEnd, to: TcpEnd): Promise<void> {
  sys.shutdown(from.fd, sys.SHUT_WR);
  assert.equal(await receive(to), "");
}

/**
 * Sends a data segment `distance` bytes ahead of an end's sequence number, without its socket's knowledge. Waits
 * for the duplicate ACK with which the peer rejects it.
 */
export async function sendStraySegment(end: TcpEnd, distance: number): Promise<void> {
  const { netns, fd } = end;
  const [own, peer] = [endpointOf(sys.getsockname(fd)), peerOf(end)];
  sys.setsockopt(fd, sys.IPPROTO_TCP, TCP_REPAIR, TCP_REPAIR_ON);
  const nextIn = (queue: number) => {
    sys.setsockopt(fd, sys.IPPROTO_TCP, TCP_REPAIR_QUEUE, queue);
    return sys.getsockopt(fd, sys.IPPROTO_TCP, TCP_QUEUE_SEQ, 4).readUInt32LE();
  };
  const numbers = {
    sequence: (nextIn(TCP_SEND_QUEUE) + distance) >>> 0,
    acknowledges: nextIn(TCP_RECV_QUEUE),
  };
  sys.setsockopt(fd, sys.IPPROTO_TCP, TCP_REPAIR, TCP_REPAIR_OFF_NO_WP);
  sys.setsockopt(fd, sys.SOL_SOCKET, sys.SO_REUSEADDR, 1); // cleared by repair mode

  const received = () => sys.getsockopt(fd, sys.IPPROTO_TCP, TCP_INFO, 256).readUInt32LE(segmentsInAt);
  const before = received();
  const segment = tcp(own.port, peer.port, ["psh", "ack"], "stray", numbers);
  const family = isIpv4(peer.address) ? sys.AF_INET : sys.AF_INET6;
  {
    using raw = sys.own(netns.run(() => sys.socket(family, sys.SOCK_RAW, IPPROTO_RAW)));
    sys.connect(raw.fd, socketAddress(peer.address, 0), peer.address);
    sys.send(raw.fd, packet({ source: own.address, target: peer.address }, segment), "send", "stray segment");
  }
  await until("the peer has rejected the stray segment", () => received() > before);
}

export function peerOf({ fd }: TcpEnd) {
  const { length } = sys.getsockname(fd);
  return endpointOf(sys.getsockopt(fd, sys.SOL_SOCKET, SO_PEERNAME, length));
}

/** Decodes a struct sockaddr_in or sockaddr_in6. IPv4-mapped addresses become IPv4 addresses. */
function endpointOf(name: Buffer): { readonly address: IpAddress; readonly port: number } {
  const bytes = name.length === 16 ? name.subarray(4, 8) : name.subarray(8, 24);
  const isMapped = bytes.toString("hex").startsWith("ffff".padStart(24, "0"));
  return { address: addressFromBytes(isMapped ? bytes.subarray(12) : bytes), port: name.readUInt16BE(2) };
}

/** Returns the next text that arrives, or an empty string at the end of the stream. */
async function receive({ netns, fd }: TcpEnd): Promise<string> {
  const buffer = Buffer.alloc(256);
  const length = await poll(`${netns.name} receives something`, () => sys.recvNow(fd, buffer, netns.name));
  return buffer.toString("utf8", 0, length);
}

async function poll(what: string, read: () => number | undefined): Promise<number> {
  let value: number | undefined;
  await until(what, () => {
    value = read();
    return value !== undefined;
  });
  return value ?? assert.fail();
}
