import { inNetnsAt } from "../../src/linux/kernel/index.ts";
import {
  MulticastSocket,
  NETLINK_ROUTE,
  NetlinkSocket,
  nftables,
  rtnetlink,
} from "../../src/linux/kernel/netlink/index.ts";

const NETLINK_NETFILTER = 12;
const groups = [
  rtnetlink.RTNLGRP_LINK,
  rtnetlink.RTNLGRP_IPV4_IFADDR,
  rtnetlink.RTNLGRP_IPV6_IFADDR,
  rtnetlink.RTNLGRP_IPV4_ROUTE,
  rtnetlink.RTNLGRP_IPV6_ROUTE,
  rtnetlink.RTNLGRP_IPV4_RULE,
  rtnetlink.RTNLGRP_IPV6_RULE,
];

/** Records every link, address, route and nftables change in a namespace after construction. */
export class KernelWatch {
  readonly #path: string;
  readonly #events: MulticastSocket;
  readonly #generation: number;

  constructor(netnsPath: string) {
    this.#path = netnsPath;
    this.#generation = generationOf(netnsPath);
    this.#events = inNetnsAt(netnsPath, () => MulticastSocket.open(NETLINK_ROUTE, groups));
  }

  /** Returns one line per change. No wait is needed, as the kernel queues notifications synchronously. */
  changes(): readonly string[] {
    const changes = [...this.#events.drain()].map(({ type }) => `${this.#path}: rtnetlink message ${type}`);
    const generation = generationOf(this.#path);
    if (generation !== this.#generation)
      changes.push(`${this.#path}: nftables generation ${this.#generation} became ${generation}`);
    return changes;
  }

  close(): void {
    this.#events.close();
  }
}

/** Returns the namespace's nftables generation ID, which every transaction increments. */
function generationOf(netnsPath: string): number {
  using socket = inNetnsAt(netnsPath, () => NetlinkSocket.open(NETLINK_NETFILTER));
  return nftables.getGeneration(socket);
}
