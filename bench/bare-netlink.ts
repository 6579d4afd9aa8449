import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { parseAddress, parseInterfaceAddress, parsePrefix } from "../src/core/index.ts";
import { inNetns, openNetns, removeNetns } from "../src/linux/kernel/index.ts";
import {
  createNetns,
  inNetnsAt,
  NETLINK_NETFILTER,
  NETLINK_ROUTE,
  NetlinkSocket,
  nftables,
  rtnetlink,
} from "../src/linux/kernel/netlink/index.ts";
import { close, own } from "../src/linux/kernel/syscalls.ts";
import { resolverTable } from "../src/network/cnm/plans/resolver/resolver-table.ts";
import { element, hostTable } from "../src/network/drivers/firewall/table.ts";

const { addAddress, addRoute, changeLink, createLink, deleteLink, setBridgePort } = rtnetlink;

/**
 * A baseline to compare weft against. Creates the same bridges, veth pairs and firewall rules as weft, but
 * with direct netlink requests and none of weft's reconciliation, storage or DNS.
 */
export class BareNetlink {
  readonly #dir: string;
  readonly #hostFd: number;
  readonly #route: NetlinkSocket;
  readonly #netfilter: NetlinkSocket;
  #index = 1 << 20;

  /** Operates on the namespace at `host`. Sandbox namespaces are mounted under `dir`. */
  constructor(host: string, dir: string) {
    this.#dir = dir;
    this.#hostFd = openNetns(host);
    this.#route = inNetns(this.#hostFd, () => NetlinkSocket.open(NETLINK_ROUTE));
    this.#netfilter = inNetns(this.#hostFd, () => NetlinkSocket.open(NETLINK_NETFILTER));
    nftables.commit(this.#netfilter, nftables.createTable(hostTable.definition));
  }

  /** Creates and configures a bridge and adds it to the ruleset. Returns its ifindex. */
  createNetwork(n: number): number {
    const index = this.#index++;
    const name = `bench${n}`;
    const [a, b] = [n >> 8, n & 0xff];
    request(this.#route, [
      createLink({ name, kind: { kind: "bridge" }, index, group: 7 }),
      changeLink(index, { alias: name }),
    ]);
    inNetns(this.#hostFd, () => writeFileSync(`/proc/sys/net/ipv6/conf/${name}/disable_ipv6`, "1"));
    request(this.#route, [
      addAddress({ link: index, address: parseInterfaceAddress(`11.${a}.${b}.1/24`) }),
      changeLink(index, { up: true }),
    ]);
    const elements = [
      element("ifs", [name]),
      element("icc", [name, name]),
      element("masq4", [`11.${a}.${b}.0/24`]),
    ];
    nftables.commit(
      this.#netfilter,
      elements.flatMap((one) => nftables.addElements(one, one.type, [one.element])),
    );
    return index;
  }

  /** Removes the bridge from the ruleset and deletes it. */
  deleteNetwork(n: number, index: number): void {
    const name = `bench${n}`;
    const [a, b] = [n >> 8, n & 0xff];
    const elements = [
      element("ifs", [name]),
      element("icc", [name, name]),
      element("masq4", [`11.${a}.${b}.0/24`]),
    ];
    nftables.commit(
      this.#netfilter,
      elements.flatMap((one) => nftables.deleteElements(one, one.type, [one.element])),
    );
    request(this.#route, [deleteLink(index)]);
  }

  /** Creates a namespace and its /etc files, and brings up loopback. Returns the namespace path. */
  createSandbox(n: number): string {
    const path = join(this.#dir, `bare${n}`);
    createNetns(path);
    const files = `${path}.files`;
    mkdirSync(files);
    for (const name of ["hosts", "resolv.conf", "hostname"])
      writeFileSync(join(files, name), "127.0.0.1\tlocalhost\n");
    withSocket(path, NETLINK_ROUTE, (socket) => request(socket, [changeLink("lo", { up: true })]));
    return path;
  }

  /**
   * Connects the sandbox to the bridge with a veth pair, then adds its address, default route and DNS
   * redirect rule. Returns the host-side ifindex.
   */
  join(n: number, bridge: number, sandbox: string, host: number): number {
    const index = this.#index++;
    using netns = own(openNetns(sandbox));
    const peer = { name: "eth0", index: 10, netnsFd: netns.fd };
    request(this.#route, [
      createLink({
        name: `veth${n}`,
        kind: { kind: "veth", peer },
        index,
        group: 7,
        master: bridge,
        up: true,
      }),
      setBridgePort(index, { hairpin: false, isolated: false }),
      changeLink(index, { addrGenMode: "none" }),
    ]);
    inNetns(netns.fd, () => writeFileSync("/proc/sys/net/ipv6/conf/eth0/disable_ipv6", "1"));
    const subnet = `11.${host >> 8}.${host & 0xff}`;
    withSocket(sandbox, NETLINK_ROUTE, (socket) =>
      request(socket, [
        addAddress({ link: 10, address: parseInterfaceAddress(`${subnet}.2/24`) }),
        changeLink(10, { up: true }),
        addRoute({ destination: parsePrefix("0.0.0.0/0"), gateway: parseAddress(`${subnet}.1`), link: 10 }),
      ]),
    );
    withSocket(sandbox, NETLINK_NETFILTER, (socket) =>
      nftables.commit(socket, nftables.createTable(resolverTable(sandbox, 61053).definition)),
    );
    return index;
  }

  /** Deletes the veth pair. */
  leave(index: number): void {
    request(this.#route, [deleteLink(index)]);
  }

  deleteSandbox(path: string): void {
    removeNetns(path);
    rmSync(`${path}.files`, { recursive: true });
  }

  close(): void {
    this.#route.close();
    this.#netfilter.close();
    close(this.#hostFd);
  }
}

function request(socket: NetlinkSocket, requests: Parameters<NetlinkSocket["request"]>[0]): void {
  for (const outcome of socket.request(requests)) if (outcome !== undefined) throw outcome;
}

function withSocket(netns: string, family: number, work: (socket: NetlinkSocket) => void): void {
  using socket = inNetnsAt(netns, () => NetlinkSocket.open(family));
  work(socket);
}
