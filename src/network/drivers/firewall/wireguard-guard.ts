import type { IpAddress, Prefix } from "../../../core/index.ts";
import {
  acceptMark,
  elementOf,
  hostNetns,
  type KernelObject,
  type NftTableObject,
  wireguardLink,
  wireguardMark,
  wireguardTableName,
} from "../../../linux/kernel/index.ts";
import { nftables } from "../../../linux/kernel/netlink/index.ts";
import { notrack } from "./filter.ts";
import { beforeReassembly } from "./overlay-guard.ts";
import { element, hostTable } from "./table.ts";

const { accept, drop, fib, goTo, masked, match, meta, payload, priorities, rules, set, setMeta, withBits } =
  nftables;

/**
 * UDP port for path probes. It is privileged, so non-root users can't bind it or forge probes. It is also
 * unassigned by IANA and below the range that Sun RPC services pick from (512 and up).
 */
export const probePort = 300;

const sets = { uplinks: { key: ["ifname"] } } as const;

const isLocal = match(fib("daddr", "type"), "==", "local");
const fromLink = match(meta("iifname"), "==", wireguardLink);
const toLink = match(meta("oifname"), "==", wireguardLink);
const [source, destination] = [payload("ip saddr"), payload("ip daddr")];

/**
 * Returns the table that confines `subnet` traffic to the WireGuard link and keeps all other traffic off that
 * link. A source address in the subnet therefore authenticates a node, and no node can reach another's LAN.
 * `nodes` is the range of primary node addresses, and `own` is this node's address.
 */
export function wireguardGuard(subnet: Prefix, nodes: Prefix, own: IpAddress): NftTableObject {
  const [fromSubnet, toSubnet] = [match(source, "==", subnet), match(destination, "==", subnet)];
  const chains = {
    prerouting: nftables.filterChain("inet", "prerouting", beforeReassembly - 1, [
      [fromLink, goTo("from-link")],
      [toSubnet, match(meta("iifname"), "!=", "lo"), goTo("from-elsewhere")],
    ]),
    "from-link": {
      rules: rules("inet", [
        [match(destination, "==", own), accept],
        // Secondary addresses accept only probes, because the etcd rules cover only primary node addresses.
        [toSubnet, isLocal, match(payload("udp dport"), "==", probePort), accept],
        [isLocal, drop],
        // Relayed traffic. Skip conntrack, or overlay-guard.ts would treat it as container traffic.
        [toSubnet, notrack, accept],
        [drop],
      ]),
    },
    // Traffic from outside the tunnel must come from a local container and go to a primary node address.
    "from-elsewhere": {
      rules: rules("inet", [
        [fromSubnet, drop],
        [match(meta("iifname"), "in", set("uplinks")), drop],
        [match(destination, "==", nodes), match(meta("iifkind"), "==", "bridge"), accept],
        [drop],
      ]),
    },
    // Check the source on input only, since forwarded routing mesh traffic can have a node's address.
    input: nftables.filterChain("inet", "input", priorities.filter - 3, [
      [fromLink, accept],
      [fromSubnet, match(meta("iifname"), "!=", "lo"), drop],
    ]),
    forward: nftables.filterChain("inet", "forward", priorities.filter - 3, [
      [fromLink, toLink, setMeta("mark", withBits(meta("mark"), acceptMark))],
    ]),
    output: nftables.filterChain("inet", "output", priorities.filter, [
      // Prevent loops: a peer's endpoint could route back into the tunnel, amplifying traffic on every pass.
      [toLink, match(masked(meta("mark"), wireguardMark), "!=", 0), drop],
      [toLink, accept],
      // If the link is missing or a VPN rule overrides its route, these packets would leave unencrypted.
      [fromSubnet, toSubnet, match(meta("oifname"), "!=", "lo"), drop],
    ]),
  };
  return {
    kind: "nft-table",
    netns: hostNetns,
    definition: { family: "inet", table: wireguardTableName, sets, chains },
  };
}

/** Marks a bridge as an uplink, rather than a container bridge, for {@link wireguardGuard}. */
export function closedUplink(bridge: string): KernelObject {
  return elementOf(wireguardTableName, sets)("uplinks", [bridge]);
}

/** The kernel objects that let this host relay packets between other nodes. */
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
