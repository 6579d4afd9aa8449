import { mkdirSync } from "node:fs";
import { join } from "node:path";
import {
  type IpAddress,
  interfaceAddress,
  macFromIpv4,
  parseAddress,
  parseIpv4,
  parsePrefix,
} from "../../core/index.ts";
import { sys } from "../../linux/kernel/index.ts";
import {
  createNetns,
  NETLINK_NETFILTER,
  NETLINK_ROUTE,
  type NetlinkRequest,
  NetlinkSocket,
  nftables,
  openNetns,
  removeNetns,
  rtnetlink,
} from "../../linux/kernel/netlink/index.ts";

export interface LabAddresses {
  readonly ipv4: IpAddress;
  readonly ipv6: IpAddress;
}

/** Maximum number of nodes that fit in the lab's subnets. */
export const maxNodes = 250;

/** The nodes' default gateway. It is assigned to the switch, which has no uplink. */
const gateway = addressesOf(254);

/**
 * Returns the addresses for a node number. 198.18.0.0/15 is reserved for benchmarking (RFC 2544), so it does
 * not overlap the node's other networks.
 */
export function addressesOf(number: number): LabAddresses {
  return { ipv4: parseAddress(`198.18.0.${number}`), ipv6: parseAddress(`fd18::${number}`) };
}

/** Returns the directory that holds the network namespaces. `run` is the launcher's run directory. */
export function netnsDir(run: string): string {
  return join(run, "netns");
}

/** Returns the network namespace path for a node or the switch. */
export function netnsOf(run: string, name: string): string {
  return join(netnsDir(run), name);
}

/** Name of both the switch's namespace and the bridge inside it. */
const switchName = "switch";

/** Interface index of the bridge and each node's eth0, well above those the kernel assigns. */
const linkIndex = 1000;

/**
 * Type of the nftables set that simulates packet loss. The key is (source node, destination node, number).
 * Each frame is assigned a random number below 100 and dropped on a match, so each element adds 1% loss.
 */
const lossType = {
  key: ["ifname", "ifname", { integer: 32, order: "host" }],
  typeof: { key: [{ meta: "iifname" }, { meta: "oifname" }, { numgen: "random", modulus: 100 }] },
} as const satisfies nftables.SetType;
const lossSet = { family: "bridge", table: "lab", set: "loss" } as const;

const { concat, drop, match, meta, numgen, set } = nftables;

/**
 * NF_BR_PRI_FILTER_BRIDGED from linux/netfilter_bridge.h. Chains that run after br_netfilter (priority 0) do
 * not see IP packets.
 */
const beforeIp = -200;

const switchTable: nftables.TableDefinition = {
  family: lossSet.family,
  table: lossSet.table,
  sets: { [lossSet.set]: lossType },
  chains: {
    forward: nftables.filterChain("bridge", "forward", beforeIp, [
      [match(concat(meta("iifname"), meta("oifname"), numgen("random", 100)), "in", set(lossSet.set)), drop],
    ]),
  },
};

/**
 * Creates the bridge that connects the nodes. It gets its own network namespace because the host firewall may
 * drop bridged traffic (br_netfilter).
 */
export function createSwitch(run: string): void {
  mkdirSync(netnsDir(run), { mode: 0o700 });
  createNetns(netnsOf(run, switchName));
  request(run, switchName, [
    rtnetlink.createLink({ name: switchName, index: linkIndex, up: true, kind: { kind: "bridge" } }),
    ...addressesOn(linkIndex, gateway),
  ]);
  withNftables(run, (socket) => nftables.commit(socket, nftables.createTable(switchTable)));
}

/**
 * Creates a node's network namespace and connects it to the switch. The links, addresses and routes are not
 * marked as owned by weft, since the node's daemon would otherwise remove them.
 */
export function connectNode(run: string, { name, ...own }: { readonly name: string } & LabAddresses): void {
  createNetns(netnsOf(run, name));
  const { addRoute, changeLink, createLink } = rtnetlink;
  using switchNetns = sys.own(openNetns(netnsOf(run, switchName)));
  request(run, name, [
    changeLink("lo", { up: true }),
    createLink({
      name: "eth0",
      index: linkIndex,
      mac: macFromIpv4(parseIpv4(own.ipv4)), // stable across reboots, like a real host
      up: true,
      kind: { kind: "veth", peer: { name, netnsFd: switchNetns.fd } },
    }),
    ...addressesOn(linkIndex, own),
    addRoute({ destination: parsePrefix("0.0.0.0/0"), gateway: gateway.ipv4 }),
    addRoute({ destination: parsePrefix("::/0"), gateway: gateway.ipv6 }),
  ]);
  request(run, switchName, [changeLink(name, { master: linkIndex, up: true })]);
}

/** Removes a node's network namespace with everything in it. */
export function disconnectNode(run: string, name: string): void {
  // Namespace teardown is asynchronous, so delete the switch side of the veth pair explicitly.
  request(run, switchName, [rtnetlink.deleteLink(name)]);
  removeNetns(netnsOf(run, name));
}

/** Sets the packet loss percentage between two nodes, replacing any previous value. */
export function setLoss(run: string, [a, b]: readonly [string, string], percent: number): void {
  heal(run, [a, b]);
  const numbers = Array.from({ length: percent }, (_, number) => number);
  const elements = numbers.flatMap((number) => [{ key: [a, b, number] }, { key: [b, a, number] }]);
  withNftables(run, (socket) => nftables.commit(socket, nftables.addElements(lossSet, lossType, elements)));
}

/** Clears the packet loss between two nodes, or between all nodes if `pair` is omitted. */
export function heal(run: string, pair: readonly string[] = []): void {
  withNftables(run, (socket) => {
    const elements = nftables
      .listElements(socket, lossSet, lossType)
      .filter(({ key }) => pair.every((name) => key.includes(name)));
    nftables.commit(socket, nftables.deleteElements(lossSet, lossType, elements));
  });
}

/** Returns the packet loss percentage from a node to each peer, omitting peers with no loss. */
export function lossesOf(run: string, name: string): ReadonlyMap<string, number> {
  const losses = new Map<string, number>();
  for (const { key } of withNftables(run, (socket) => nftables.listElements(socket, lossSet, lossType))) {
    const other = String(key[1]);
    if (key[0] === name) losses.set(other, (losses.get(other) ?? 0) + 1);
  }
  return losses;
}

function addressesOn(link: number, { ipv4, ipv6 }: LabAddresses): readonly NetlinkRequest[] {
  return [interfaceAddress(ipv4, 24), interfaceAddress(ipv6, 64)].map((address) =>
    rtnetlink.addAddress({ link, address, flags: rtnetlink.IFA_F_NODAD }),
  );
}

/** Sends rtnetlink requests in the namespace of a node or the switch. Throws on the first error. */
function request(run: string, name: string, requests: readonly NetlinkRequest[]): void {
  using socket = NetlinkSocket.openAt(netnsOf(run, name), NETLINK_ROUTE);
  for (const one of requests) socket.execute(one);
}

/** Calls `work` with an nftables socket in the switch's namespace. */
function withNftables<T>(run: string, work: (socket: NetlinkSocket) => T): T {
  using socket = NetlinkSocket.openAt(netnsOf(run, switchName), NETLINK_NETFILTER);
  return work(socket);
}
