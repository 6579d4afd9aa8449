import { randomInt } from "node:crypto";
import { KernelError } from "../kernel-error.ts";
import { getLink, type Link } from "../netlink/rtnetlink/index.ts";
import {
  NETLINK_GENERIC,
  NETLINK_NETFILTER,
  NETLINK_ROUTE,
  NETLINK_XFRM,
  NetlinkSocket,
} from "../netlink/socket.ts";
import { inNetns, openNetns } from "../netns.ts";
import { hostNetns, type NetnsRef } from "../objects.ts";
import * as sys from "../syscalls.ts";

const ENODEV = 19;

/** An open namespace and its lazily opened netlink sockets. */
export interface NetnsSockets {
  readonly fd: number;
  route?: NetlinkSocket;
  netfilter?: NetlinkSocket;
  xfrm?: NetlinkSocket;
  generic?: NetlinkSocket;
}

/** Closes the sockets, but not the namespace. */
export function closeSockets({ route, netfilter, xfrm, generic }: NetnsSockets): void {
  route?.close();
  netfilter?.close();
  xfrm?.close();
  generic?.close();
}

/** Like {@link closeSockets}, but does not wait for the kernel. */
export function closeSocketsAsync({ route, netfilter, xfrm, generic }: NetnsSockets): void {
  void route?.closeAsync();
  void netfilter?.closeAsync();
  void xfrm?.closeAsync();
  void generic?.closeAsync();
}

/**
 * Holds the lazily opened sockets for one batch of work. Sandbox sockets are closed afterward, because a
 * socket keeps its namespace alive. Host sockets are borrowed and stay open, because closing an nfnetlink
 * socket blocks until the kernel has freed the objects deleted in its namespace (an RCU grace period, 10 to
 * 20 ms).
 */
export class NetlinkSession {
  readonly #host: NetnsSockets;
  readonly #open = new Map<NetnsRef, NetnsSockets>();
  /** Indexes of the links that this session created or looked up, by namespace and name. */
  readonly #indexes = new Map<string, number>();

  constructor(host: NetnsSockets) {
    this.#host = host;
  }

  /** Returns a file descriptor for the namespace, owned by the session. Throws KernelError. */
  netnsFd(netns: NetnsRef): number {
    return this.#sockets(netns).fd;
  }

  /** Runs `work`, which must be synchronous, in the namespace. */
  within<T>(netns: NetnsRef, work: () => T): T {
    return inNetns(this.netnsFd(netns), work);
  }

  /** Returns an rtnetlink socket in the namespace. Throws KernelError. */
  route(netns: NetnsRef): NetlinkSocket {
    const sockets = this.#sockets(netns);
    sockets.route ??= inNetns(sockets.fd, () => NetlinkSocket.open(NETLINK_ROUTE));
    return sockets.route;
  }

  /** Returns an nfnetlink socket in the namespace. Throws KernelError. */
  netfilter(netns: NetnsRef): NetlinkSocket {
    const sockets = this.#sockets(netns);
    sockets.netfilter ??= inNetns(sockets.fd, () => NetlinkSocket.open(NETLINK_NETFILTER));
    return sockets.netfilter;
  }

  /** Returns an XFRM socket in the namespace. Throws KernelError (EPROTONOSUPPORT without IPsec support). */
  xfrm(netns: NetnsRef): NetlinkSocket {
    const sockets = this.#sockets(netns);
    sockets.xfrm ??= inNetns(sockets.fd, () => NetlinkSocket.open(NETLINK_XFRM));
    return sockets.xfrm;
  }

  /** Returns a generic netlink socket in the namespace. Throws KernelError. */
  generic(netns: NetnsRef): NetlinkSocket {
    const sockets = this.#sockets(netns);
    sockets.generic ??= inNetns(sockets.fd, () => NetlinkSocket.open(NETLINK_GENERIC));
    return sockets.generic;
  }

  /** Preallocates a new link's index, so that later messages in the same datagram can refer to it. */
  newIndex(netns: NetnsRef, name: string): number {
    const index = nextIndex();
    this.#indexes.set(`${netns} ${name}`, index);
    return index;
  }

  /** Returns a link's index. Throws KernelError (ENODEV if the link doesn't exist). */
  index(netns: NetnsRef, name: string): number {
    const cached = this.#indexes.get(`${netns} ${name}`);
    if (cached !== undefined) return cached;
    const link = this.link(netns, name);
    if (link === undefined)
      throw new KernelError({ errno: ENODEV, call: "RTM_GETLINK", object: `link ${name}` });
    this.#indexes.set(`${netns} ${name}`, link.index);
    return link.index;
  }

  /** Looks up a link by name. Returns undefined if it doesn't exist. Throws KernelError. */
  link(netns: NetnsRef, name: string): Link | undefined {
    return getLink(this.route(netns), name);
  }

  /** Closes everything the session opened. Idempotent. */
  close(): void {
    for (const sockets of this.#open.values()) {
      closeSockets(sockets);
      sys.close(sockets.fd);
    }
    this.#open.clear();
    this.#indexes.clear();
  }

  #sockets(netns: NetnsRef): NetnsSockets {
    if (netns === hostNetns) return this.#host;
    const open = this.#open.get(netns);
    if (open !== undefined) return open;
    const sockets: NetnsSockets = { fd: openNetns(netns) };
    this.#open.set(netns, sockets);
    return sockets;
  }
}

// The kernel assigns interface indexes upward from 1, so use a much higher range to avoid collisions.
const minIndex = 1 << 28;
const maxIndex = 2 ** 31 - 1;
let lastIndex = randomInt(minIndex, maxIndex);

function nextIndex(): number {
  lastIndex = lastIndex >= maxIndex ? minIndex : lastIndex + 1;
  return lastIndex;
}
