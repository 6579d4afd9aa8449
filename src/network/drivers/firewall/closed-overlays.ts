import { familyOf, type IpAddress, nodeMacPrefix } from "../../../core/index.ts";
import {
  closedTableName,
  elementOf,
  hostNetns,
  type KernelObject,
  type NftTableObject,
  sandboxMark,
} from "../../../linux/kernel/index.ts";
import { nftables } from "../../../linux/kernel/netlink/index.ts";
import { beforeIp, isNat } from "./filter.ts";

const {
  accept,
  concat,
  drop,
  goTo,
  masked,
  match,
  meta,
  payload,
  payloadBits,
  priorities,
  rules,
  set,
  setMeta,
  withBits,
} = nftables;

const bridgeSets = {
  /** Bridge ports (veths and tunnels) of networks with inter-container communication disabled. */
  closed: { key: ["ifname"] },
  /** Allowed source addresses for each sandbox's bridge port. */
  sources4: { key: ["ifname", "ipv4_addr"] },
  sources6: { key: ["ifname", "ipv6_addr"] },
} as const;
/** Bridges with inter-container communication disabled, as (input, output) interface pairs. */
const routerSets = { closed: { key: ["ifname", "ifname"] } } as const;

const fromClosedPort = match(meta("iifname"), "in", set("closed"));
const fromSandbox = [fromClosedPort, match(meta("iifkind"), "!=", "vxlan")] as const;

/**
 * Lets a sandbox send frames to hosts but not to other sandboxes. Enforced on the sending host, because the
 * receiver would have to trust the source address. Bridge port isolation doesn't work here, since the tunnel
 * is a single port that also carries routing mesh replies.
 */
const bridgeTable: NftTableObject = {
  kind: "nft-table",
  netns: hostNetns,
  definition: {
    family: "bridge",
    table: closedTableName,
    sets: bridgeSets,
    chains: {
      prerouting: nftables.filterChain("bridge", "prerouting", beforeIp, [[...fromSandbox, goTo("source")]]),
      // Anti-spoofing: a sandbox could otherwise connect to its own published port with a neighbor's source
      // address, and have the replies delivered to that neighbor.
      source: {
        rules: rules("bridge", [
          [match(concat(meta("iifname"), payload("ip saddr")), "in", set("sources4")), accept],
          [match(concat(meta("iifname"), payload("ip6 saddr")), "in", set("sources6")), accept],
          // Allow ARP and NDP so that the sandbox can resolve its gateway. Hosts never forward them.
          [match(payload("ether type"), "==", "arp"), accept],
          [match(payload("ip6 saddr"), "==", "fe80::/10"), match(meta("l4proto"), "==", "icmpv6"), accept],
          [drop],
        ]),
      },
      forward: nftables.filterChain("bridge", "forward", beforeIp, [[...fromSandbox, goTo("from-sandbox")]]),
      "from-sandbox": {
        rules: rules("bridge", [
          [
            match(meta("oifkind"), "==", "vxlan"),
            match(payloadBits("link", 0, 32), "==", nodeMacPrefix),
            accept,
          ],
          // With br_netfilter, a frame addressed to this host is bridged after DNAT to a published port.
          [match(meta("pkttype"), "==", "host"), accept],
          [drop],
        ]),
      },
      // With br_netfilter, IP rules also see purely bridged frames. This mark identifies routed packets.
      input: nftables.filterChain("bridge", "input", beforeIp, [
        [fromClosedPort, setMeta("mark", withBits(meta("mark"), sandboxMark))],
      ]),
    },
  },
};

/** Stops the host from routing a sandbox's packets back into its network, except to published ports. */
const routerTable: NftTableObject = {
  kind: "nft-table",
  netns: hostNetns,
  definition: {
    family: "inet",
    table: closedTableName,
    sets: routerSets,
    chains: {
      forward: nftables.filterChain("inet", "forward", priorities.filter - 2, [
        [
          match(masked(meta("mark"), sandboxMark), "!=", 0),
          match(concat(meta("iifname"), meta("oifname")), "in", set("closed")),
          goTo("turning"),
        ],
      ]),
      turning: { rules: rules("inet", [[isNat, accept], [drop]]) },
    },
  },
};

const portElement = elementOf(closedTableName, bridgeSets, "bridge");
const routerElement = elementOf(closedTableName, routerSets);

/** Plans sandbox isolation for an overlay network. Each sandbox also needs {@link closedPort}. */
export function closedNetworkObjects(bridge: string, tunnel: string): readonly KernelObject[] {
  return [
    bridgeTable,
    routerTable,
    routerElement("closed", [bridge, bridge]),
    portElement("closed", [tunnel]),
  ];
}

/** Plans the objects that isolate one sandbox from the others. `link` is its bridge port. */
export function closedPort(link: string, addresses: readonly IpAddress[]): readonly KernelObject[] {
  const sources = addresses.map((address) => portElement(`sources${familyOf(address)}`, [link, address]));
  return [portElement("closed", [link]), ...sources];
}
