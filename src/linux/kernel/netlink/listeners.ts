// Lists listening and connected sockets using sock_diag(7).

import { addressFromBytes, type IpAddress, protocolNumbers } from "../../../core/index.ts";
import { decodeTcpInfo, type TcpInfo, tcpStates } from "../connection-state.ts";
import * as sys from "../syscalls.ts";
import { attribute, attributes } from "./attributes.ts";
import type { NetlinkMessage, NetlinkRequest } from "./message.ts";
import { NetlinkSocket } from "./socket.ts";
import { bool8, bytes, padding, struct, u8, u16be, u32 } from "./wire.ts";

const NETLINK_SOCK_DIAG = 4;
const SOCK_DIAG_BY_FAMILY = 20;
/** Listening socket states: TCP_LISTEN, or TCP_CLOSE for unconnected UDP (include/net/tcp_states.h). */
const listenState = { tcp: tcpStates.listen, udp: 7 } as const;
const INET_DIAG_INFO = 2;
const withTcpInfo = 1 << (INET_DIAG_INFO - 1);

/** struct inet_diag_req_v2 and struct inet_diag_msg from include/uapi/linux/inet_diag.h. */
const query = struct({
  family: u8,
  protocol: u8,
  extensions: u8,
  pad: padding(1),
  states: u32,
  port: u16be,
  peerPort: u16be,
  id: padding(44),
});
const diagMsg = struct({
  family: u8,
  state: u8,
  timer: padding(2),
  port: u16be,
  peerPort: u16be,
  address: { ...bytes, size: 16 },
  peer: { ...bytes, size: 16 },
  rest: padding(16),
  waiting: u32,
  backlog: u32,
  owner: padding(4),
  inode: u32,
});
/** Decodes INET_DIAG_SKV6ONLY, which reports a socket's IPV6_V6ONLY option. */
const diagAttributes = attributes({ isIpv6Only: attribute(11, bool8) });
const infoAttributes = attributes({ info: attribute(INET_DIAG_INFO, bytes) });

/** A listening TCP socket or an unconnected UDP socket. */
export interface ListeningSocket {
  /** 0.0.0.0 or :: for a wildcard bind. A :: socket also accepts IPv4 unless `isIpv6Only` is set. */
  readonly address: IpAddress;
  readonly port: number;
  readonly isIpv6Only: boolean;
  /** True if the TCP accept queue is full, so new connections are being dropped. */
  readonly isFull: boolean;
}

/** Limits on how many sockets and ports to query, since a container can open any number of them. */
const limits = { listeners: 200, connections: 20_000, detailed: 5000, ports: 8 } as const;

/**
 * Returns the listening sockets in the namespace at `netnsPath`. A very long list is truncated but still
 * includes the listeners on `ports`. If `ports` is too long to guarantee that, returns undefined. Throws
 * KernelError.
 */
export function listListeners(
  netnsPath: string,
  protocol: "tcp" | "udp",
  ports: readonly number[],
): readonly ListeningSocket[] | undefined {
  const some = listenersOn(netnsPath, protocol, 0);
  if (some.length <= limits.listeners) return some;
  if (new Set(ports).size > limits.ports) return undefined;
  return [...[...new Set(ports)].flatMap((port) => listenersOn(netnsPath, protocol, port)), ...some];
}

/** Port 0 matches all ports. */
function listenersOn(netnsPath: string, protocol: "tcp" | "udp", wanted: number): readonly ListeningSocket[] {
  const selection = { protocol, states: 1 << listenState[protocol], port: wanted };
  return listSockets(netnsPath, selection, limits.listeners, ({ payload }): ListeningSocket => {
    const { family, port, address, waiting, backlog } = diagMsg.read(payload);
    const { isIpv6Only = false } = diagAttributes.read(payload.subarray(diagMsg.size));
    return {
      address: addressOf(family, address),
      port,
      isIpv6Only,
      isFull: protocol === "tcp" && waiting > backlog,
    };
  });
}

/** A TCP socket that is established or closing, so it can still carry data. */
export interface ConnectedSocket {
  readonly address: IpAddress;
  readonly port: number;
  readonly peer: IpAddress;
  readonly peerPort: number;
  /**
   * Whether the connection appears to be inbound: the local port has a listener, or only the peer's port is
   * ephemeral. This is a guess, since the kernel doesn't record which side connected.
   */
  readonly isServer: boolean;
  /** True once either end has finished sending. */
  readonly isClosing: boolean;
  /** How long the peer has been silent at least. */
  readonly idleMs: number;
}

/** Start of Linux's default ephemeral port range (ip_local_port_range in ip(7)). */
export const minEphemeralPort = 32_768;
/** FIN_WAIT1, FIN_WAIT2, CLOSE_WAIT, LAST_ACK and CLOSING (include/net/tcp_states.h). */
const closingStates = (1 << 4) | (1 << 5) | (1 << 8) | (1 << 9) | (1 << 11);

/** The kernel keeps a socket's times in ticks, of which there are at least 100 in a second. */
const maxTickMs = 10;

/** Returns a namespace's open TCP connections, up to a fixed limit. Throws KernelError. */
export function listConnectedSockets(netnsPath: string): readonly ConnectedSocket[] {
  const states = (1 << tcpStates.established) | (1 << listenState.tcp) | closingStates;
  const selection = { protocol: "tcp", states, extensions: withTcpInfo } as const;
  const sockets = listSockets(netnsPath, selection, limits.connections, ({ payload }) => {
    const { family, state, address, port, peer, peerPort } = diagMsg.read(payload);
    const { sinceReceivedMs, sinceAcknowledgedMs } = tcpInfoIn(payload);
    return {
      address: addressOf(family, address),
      port,
      peer: addressOf(family, peer),
      peerPort,
      isClosing: state !== tcpStates.established,
      idleMs: Math.max(0, Math.min(sinceReceivedMs, sinceAcknowledgedMs) - maxTickMs),
    };
  });
  const served = new Set(sockets.filter(({ peerPort }) => peerPort === 0).map(({ port }) => port));
  return sockets
    .filter(({ peerPort }) => peerPort !== 0)
    .map((one) => ({
      ...one,
      isServer: served.has(one.port) || (one.port < minEphemeralPort && one.peerPort >= minEphemeralPort),
    }));
}

/** A TCP connection that the local end hasn't closed. */
export interface TcpSocket extends Pick<ConnectedSocket, "port" | "peer" | "peerPort">, TcpInfo {
  /** False while the connection waits in a listener's accept queue. */
  readonly isOwned: boolean;
  readonly unreadBytes: number;
}

/** Returns the connections with the given local or remote port, up to a fixed limit. Throws KernelError. */
export function listTcpSockets(
  netnsPath: string,
  ports: Pick<Selection, "port" | "peerPort">,
): readonly TcpSocket[] {
  const states = (1 << tcpStates.established) | (1 << tcpStates.synSent) | (1 << tcpStates.closeWait);
  const selection = { protocol: "tcp", states, extensions: withTcpInfo, ...ports } as const;
  return listSockets(netnsPath, selection, limits.detailed, ({ payload }) => {
    const { family, port, peer, peerPort, inode, waiting } = diagMsg.read(payload);
    return {
      port,
      peer: addressOf(family, peer),
      peerPort,
      isOwned: inode !== 0,
      unreadBytes: waiting,
      ...tcpInfoIn(payload),
    };
  });
}

function tcpInfoIn(payload: NetlinkMessage["payload"]): TcpInfo {
  const { info = Buffer.alloc(0) } = infoAttributes.read(payload.subarray(diagMsg.size));
  return decodeTcpInfo(info);
}

/** Returns how many bytes are waiting in the UDP sockets on a port, including overhead. Throws KernelError. */
export function unreadUdpBytes(netnsPath: string, port: number): number {
  const selection = { protocol: "udp", states: 1 << listenState.udp, port } as const;
  const queues = listSockets(
    netnsPath,
    selection,
    limits.listeners,
    ({ payload }) => diagMsg.read(payload).waiting,
  );
  return queues.reduce((sum, waiting) => sum + waiting, 0);
}

function addressOf(family: number, bytes: Uint8Array): IpAddress {
  // Java binds IPv4 addresses on IPv6 sockets, using the mapped form ::ffff:127.0.0.1.
  const isMapped = Buffer.from(bytes).toString("hex").startsWith("00000000000000000000ffff");
  return addressFromBytes(family === sys.AF_INET ? bytes.subarray(0, 4) : bytes.subarray(isMapped ? 12 : 0));
}

/** Which sockets to list. `states` and `extensions` are bitmasks. */
interface Selection {
  readonly protocol: "tcp" | "udp";
  readonly states: number;
  readonly extensions?: number;
  readonly port?: number;
  readonly peerPort?: number;
}

/** Returns up to `limit` sockets per address family. */
function listSockets<T>(
  netnsPath: string,
  { protocol, states, extensions = 0, port = 0, peerPort = 0 }: Selection,
  limit: number,
  decode: (message: NetlinkMessage) => T,
): readonly T[] {
  const request = (family: number): NetlinkRequest => ({
    type: SOCK_DIAG_BY_FAMILY,
    flags: 0,
    call: "SOCK_DIAG_BY_FAMILY",
    object: `${protocol} sockets`,
    body: (writer) =>
      query.write(writer, {
        family,
        protocol: protocolNumbers[protocol],
        states,
        extensions,
        port,
        peerPort,
      }),
  });
  return [sys.AF_INET, sys.AF_INET6].flatMap((family) => {
    using socket = NetlinkSocket.openAt(netnsPath, NETLINK_SOCK_DIAG);
    return socket.partialDump(request(family), decode, limit);
  });
}
