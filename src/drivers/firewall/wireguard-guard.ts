import type { IpAddress, Prefix } from "../../core/index.ts";
import {
  acceptMark,
  elementOf,
  hostNetns,
  type KernelObject,
  type NftTableObject,
  wireguardLink,
  wireguardMark,
  wireguardTableName,
} from "../../kernel/index.ts";
import { nftables } from "../../kernel/netlink/index.ts";
import { notrack } from "./filter.ts";
import { beforeReassembly, filterChain } from "./overlay-guard.ts";
import { element, hostTable } from "./table.ts";

const { accept, drop, fib, goTo, masked, match, meta, payload, priorities, rules, set, setMeta, withBits } =
  nftables;

/**
 * The UDP port of the probes. Only root can bind a port below 1024, so a host's users can neither forge probes nor take the port. IANA has
 * not assigned it, and RPC programs choose theirs above 511.
 */
export const probePort = 300;

const sets = { uplinks: { key: ["ifname"] } } as const;

const isLocal = match(fib("daddr", "type"), "==", "local");
const fromLink = match(meta("iifname"), "==", wireguardLink);
const toLink = match(meta("oifname"), "==", wireguardLink);
const [source, destination] = [payload("ip saddr"), payload("ip daddr")];

/**
 * Returns the table that keeps the nodes' `subnet` inside WireGuard, and WireGuard inside this subnet. So an address of the subnet proves
 * a node, and no node reaches another one's LAN. `nodes` is the part with the nodes' own addresses, and `own` is this node's.
 */
export function wireguardGuard(subnet: Prefix, nodes: Prefix, own: IpAddress): NftTableObject {
  const [fromSubnet, toSubnet] = [match(source, "==", subnet), match(destination, "==", subnet)];
  const chains = {
    prerouting: filterChain("prerouting", beforeReassembly - 1, [
      [fromLink, goTo("from-link")],
      [toSubnet, match(meta("iifname"), "!=", "lo"), goTo("from-elsewhere")],
    ]),
    "from-link": {
      rules: rules("inet", [
        [match(destination, "==", own), accept],
        // The other addresses take only probes, because the guard of etcd knows only the nodes' own.
        [toSubnet, isLocal, match(payload("udp dport"), "==", probePort), accept],
        [isLocal, drop],
        // A relay passes this on. Without a conntrack entry, the overlay's guard does not take it for a container's packet.
        [toSubnet, notrack, accept],
        [drop],
      ]),
    },
    // Containers may use the nodes' own addresses, and answer clients there.
    "from-elsewhere": {
      rules: rules("inet", [
        [fromSubnet, drop],
        [match(meta("iifname"), "in", set("uplinks")), drop],
        [match(destination, "==", nodes), match(meta("iifkind"), "==", "bridge"), accept],
        [drop],
      ]),
    },
    // The routing mesh keeps a client's address, so such a packet may pass the host.
    input: filterChain("input", priorities.filter - 3, [
      [fromLink, accept],
      [fromSubnet, match(meta("iifname"), "!=", "lo"), drop],
    ]),
    forward: filterChain("forward", priorities.filter - 3, [
      [fromLink, toLink, setMeta("mark", withBits(meta("mark"), acceptMark))],
    ]),
    output: filterChain("output", priorities.filter, [
      // A node may name an endpoint that leads into the tunnel again. Each round would make the packets larger and more.
      [toLink, match(masked(meta("mark"), wireguardMark), "!=", 0), drop],
      [toLink, accept],
      // Without the link, or with a VPN's routing rule, the default route would take the packets unencrypted.
      [fromSubnet, toSubnet, match(meta("oifname"), "!=", "lo"), drop],
    ]),
  };
  return {
    kind: "nft-table",
    netns: hostNetns,
    definition: { family: "inet", table: wireguardTableName, sets, chains },
  };
}

/** Returns the element which tells {@link wireguardGuard} that a bridge leads to other machines, and not to containers. */
export function closedUplink(bridge: string): KernelObject {
  return elementOf(wireguardTableName, sets)("uplinks", [bridge]);
}

/** The objects by which a host passes packets from one node to another. */
export const relayObjects: readonly KernelObject[] = [
  hostTable,
  element("routers", [wireguardLink, "ipv4"]),
  {
    kind: "sysctl",
    netns: hostNetns,
    key: `net/ipv4/conf/${wireguardLink}/forwarding`,
    value: "1",
    link: wireguardLink,
    opensTraffic: true,
  },
];
