import { familyOf, type IpAddress, nodeMacPrefix } from "../../core/index.ts";
import {
  closedTableName,
  elementOf,
  hostNetns,
  type KernelObject,
  type NftTableObject,
  sandboxMark,
} from "../../kernel/index.ts";
import { nftables } from "../../kernel/netlink/index.ts";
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
  /** The ports of the closed networks' bridges: the links to sandboxes, and the tunnels. */
  closed: { key: ["ifname"] },
  /** Each link to a sandbox, with the sandbox's addresses. */
  sources4: { key: ["ifname", "ipv4_addr"] },
  sources6: { key: ["ifname", "ipv6_addr"] },
} as const;
/** Each closed network's bridge, twice: as a packet's way in and as its way out. */
const routerSets = { closed: { key: ["ifname", "ifname"] } } as const;

const fromClosedPort = match(meta("iifname"), "in", set("closed"));
const fromSandbox = [fromClosedPort, match(meta("iifkind"), "!=", "vxlan")] as const;

/**
 * Lets a sandbox send frames only to hosts. The sender's host judges them, because the receiver's host would have to trust the
 * source address. Isolated ports cannot do this: the tunnel carries the answers of the routing mesh, and is only one port.
 */
const bridgeTable: NftTableObject = {
  kind: "nft-table",
  netns: hostNetns,
  definition: {
    family: "bridge",
    table: closedTableName,
    sets: bridgeSets,
    chains: {
      prerouting: {
        hook: { type: "filter", hook: "prerouting", priority: beforeIp, policy: "accept" },
        rules: rules("bridge", [[...fromSandbox, goTo("source")]]),
      },
      // A sandbox could call its own published port under a neighbour's address. Its answers would then reach the neighbour.
      source: {
        rules: rules("bridge", [
          [match(concat(meta("iifname"), payload("ip saddr")), "in", set("sources4")), accept],
          [match(concat(meta("iifname"), payload("ip6 saddr")), "in", set("sources6")), accept],
          // A sandbox needs these packets to find its gateway. No host forwards them.
          [match(payload("ether type"), "==", "arp"), accept],
          [match(payload("ip6 saddr"), "==", "fe80::/10"), match(meta("l4proto"), "==", "icmpv6"), accept],
          [drop],
        ]),
      },
      forward: {
        hook: { type: "filter", hook: "forward", priority: beforeIp, policy: "accept" },
        rules: rules("bridge", [[...fromSandbox, goTo("from-sandbox")]]),
      },
      "from-sandbox": {
        rules: rules("bridge", [
          [
            match(meta("oifkind"), "==", "vxlan"),
            match(payloadBits("link", 0, 32), "==", nodeMacPrefix),
            accept,
          ],
          // The frame was for this host. With br_netfilter, the bridge itself forwards it after a published port has redirected it.
          [match(meta("pkttype"), "==", "host"), accept],
          [drop],
        ]),
      },
      // With br_netfilter, the rules for IP also see frames that only pass the bridge. The mark tells them what the host routes.
      input: {
        hook: { type: "filter", hook: "input", priority: beforeIp, policy: "accept" },
        rules: rules("bridge", [[fromClosedPort, setMeta("mark", withBits(meta("mark"), sandboxMark))]]),
      },
    },
  },
};

/** Keeps the host from routing a sandbox's packet back into its network, unless a published port leads there. */
const routerTable: NftTableObject = {
  kind: "nft-table",
  netns: hostNetns,
  definition: {
    family: "inet",
    table: closedTableName,
    sets: routerSets,
    chains: {
      forward: {
        hook: { type: "filter", hook: "forward", priority: priorities.filter - 2, policy: "accept" },
        rules: rules("inet", [
          [
            match(masked(meta("mark"), sandboxMark), "!=", 0),
            match(concat(meta("iifname"), meta("oifname")), "in", set("closed")),
            goTo("turning"),
          ],
        ]),
      },
      turning: { rules: rules("inet", [[isNat, accept], [drop]]) },
    },
  },
};

const portElement = elementOf(closedTableName, bridgeSets, "bridge");
const routerElement = elementOf(closedTableName, routerSets);

/** Returns the objects that close an overlay network on this host. Each of its sandboxes needs {@link closedPort} too. */
export function closedNetworkObjects(bridge: string, tunnel: string): readonly KernelObject[] {
  return [
    bridgeTable,
    routerTable,
    routerElement("closed", [bridge, bridge]),
    portElement("closed", [tunnel]),
  ];
}

/** Returns the objects that keep a sandbox from the other sandboxes. `link` is the name of its port on the bridge. */
export function closedPort(link: string, addresses: readonly IpAddress[]): readonly KernelObject[] {
  const sources = addresses.map((address) => portElement(`sources${familyOf(address)}`, [link, address]));
  return [portElement("closed", [link]), ...sources];
}
