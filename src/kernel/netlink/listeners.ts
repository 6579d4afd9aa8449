// Lists the sockets that wait for clients, by sock_diag(7).

import { addressFromBytes, type IpAddress, protocolNumbers } from "../../core/index.ts";
import { inNetnsAt } from "../netns.ts";
import * as sys from "../syscalls.ts";
import { attribute, attributes } from "./attributes.ts";
import type { NetlinkMessage, NetlinkRequest } from "./message.ts";
import { NetlinkSocket } from "./socket.ts";
import { bool8, bytes, padding, struct, u8, u16be, u32 } from "./wire.ts";

const NETLINK_SOCK_DIAG = 4;
const SOCK_DIAG_BY_FAMILY = 20;
/** The state of a waiting socket: TCP_LISTEN, and TCP_CLOSE for a UDP socket without a peer (include/net/tcp_states.h). */
const waitingState = { tcp: 10, udp: 7 } as const;

/** struct inet_diag_req_v2 and struct inet_diag_msg of include/uapi/linux/inet_diag.h. */
const query = struct({
  family: u8,
  protocol: u8,
  extensions: padding(2),
  states: u32,
  port: u16be,
  id: padding(46),
});
const answer = struct({
  family: u8,
  state: padding(3),
  port: u16be,
  peerPort: padding(2),
  address: { ...bytes, size: 16 },
  rest: padding(32),
  waiting: u32,
  backlog: u32,
  owner: padding(8),
});
/** INET_DIAG_SKV6ONLY. */
const answerAttributes = attributes({ isIpv6Only: attribute(11, bool8) });

/** A socket that waits for clients. */
export interface Listener {
  /** 0.0.0.0 or :: for all addresses. A socket for :: takes IPv4 too, unless `isIpv6Only` is set. */
  readonly address: IpAddress;
  readonly port: number;
  readonly isIpv6Only: boolean;
  /** Set for a TCP socket that ignores new clients, because its program has not accepted the earlier ones. */
  readonly isFull: boolean;
}

/** A container can open any number of sockets. These are the most listeners read for each family, and the most ports asked for singly. */
const most = { listeners: 200, ports: 8 } as const;

/**
 * Returns the listeners in the namespace at `netnsPath`. If there are very many, it returns those on `ports` and some others, or
 * undefined if these are too many ports. Throws KernelError.
 */
export function listListeners(
  netnsPath: string,
  protocol: "tcp" | "udp",
  ports: readonly number[],
): readonly Listener[] | undefined {
  const some = listenersOn(netnsPath, protocol, 0);
  if (some.length <= most.listeners) return some;
  if (new Set(ports).size > most.ports) return undefined;
  return [...[...new Set(ports)].flatMap((port) => listenersOn(netnsPath, protocol, port)), ...some];
}

/** The port 0 means all. */
function listenersOn(netnsPath: string, protocol: "tcp" | "udp", wanted: number): readonly Listener[] {
  const request = (family: number): NetlinkRequest => ({
    type: SOCK_DIAG_BY_FAMILY,
    flags: 0,
    call: "SOCK_DIAG_BY_FAMILY",
    object: `${protocol} listeners`,
    body: (writer) =>
      query.write(writer, {
        family,
        protocol: protocolNumbers[protocol],
        states: 1 << waitingState[protocol],
        port: wanted,
      }),
  });
  const decode = ({ payload }: NetlinkMessage): Listener => {
    const { family, port, address, waiting, backlog } = answer.read(payload);
    const { isIpv6Only = false } = answerAttributes.read(payload.subarray(answer.size));
    // Java binds an IPv4 address to a socket for IPv6, as ::ffff:127.0.0.1.
    const isMapped = Buffer.from(address).toString("hex").startsWith("00000000000000000000ffff");
    const own = family === sys.AF_INET ? address.subarray(0, 4) : address.subarray(isMapped ? 12 : 0);
    return {
      address: addressFromBytes(own),
      port,
      isIpv6Only,
      isFull: protocol === "tcp" && waiting > backlog,
    };
  };
  return [sys.AF_INET, sys.AF_INET6].flatMap((family) => {
    const socket = inNetnsAt(netnsPath, () => NetlinkSocket.open(NETLINK_SOCK_DIAG));
    try {
      return socket.beginDump(request(family), decode, most.listeners);
    } finally {
      socket.close();
    }
  });
}
