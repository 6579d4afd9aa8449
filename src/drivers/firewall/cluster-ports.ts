// Rules that restrict access to the manager, etcd and gossip ports. They are part of the overlay guard's table.

import { sandboxMark } from "../../kernel/index.ts";
import { nftables } from "../../kernel/netlink/index.ts";
import { isSpoofed } from "./filter.ts";

const { accept, ct, drop, fib, goBack, goTo, masked, match, meta, payload, rules, set } = nftables;

/** The sets that these rules look up. */
export const clusterPortSets = {
  /** The port of the managers' etcd. Empty on a host without etcd. */
  etcd: { key: ["inet_service"] },
  /** The addresses of the other managers. */
  managers4: { key: ["ipv4_addr"] },
  managers6: { key: ["ipv6_addr"] },
  /** The manager, etcd and gossip ports, and every known address of every node. */
  control: { key: ["inet_service"] },
  hosts4: { key: ["ipv4_addr"] },
  hosts6: { key: ["ipv6_addr"] },
  /** Bridges that connect this host to other machines. */
  uplinks: { key: ["ifname"] },
} as const satisfies Readonly<Record<string, nftables.SetType>>;

/** Matches a new connection to etcd. */
export const toEtcd = [
  match(ct("state"), "has", "new"),
  match(payload("tcp dport"), "in", set("etcd")),
] as const;
const passManagers = [
  [match(payload("ip saddr"), "in", set("managers4")), accept],
  [match(payload("ip6 saddr"), "in", set("managers6")), accept],
] as const;

/** The chains that judge new connections to etcd. One made-up certificate can cost etcd half a second before it refuses the client. */
export const etcdChains: Readonly<Record<string, nftables.ChainDefinition>> = {
  "to-own-etcd": { rules: rules("inet", [...passManagers, [drop]]) },
  // This host's users and containers would arrive with a manager's address.
  "to-other-etcd": {
    rules: rules("inet", [
      [match(meta("skuid"), "==", 0), accept],
      ...passManagers,
      [match(payload("ip daddr"), "in", set("managers4")), drop],
      [match(payload("ip6 daddr"), "in", set("managers6")), drop],
    ]),
  },
};

/** Matches a packet from any bridge to a control-plane port. */
export const fromBridgeToControl = [
  match(payload("th dport"), "in", set("control")),
  match(meta("l4proto"), "==", ["tcp", "udp"]),
  match(meta("iifkind"), "==", "bridge"),
] as const;
/** The bridges of libvirt, Proxmox, Multipass, LXC, LXD and Incus. Their guests can be nodes. */
const machineBridges = ["virbr*", "vmbr*", "mpqemubr*", "lxcbr*", "lxdbr*", "incusbr*"];
const toHost4 = match(payload("ip daddr"), "in", set("hosts4"));
const toHost6 = match(payload("ip6 daddr"), "in", set("hosts6"));
const toIncomingLink = match(fib(["daddr", "iif"], "type"), "==", "local");

/**
 * Keeps containers off the cluster's ports, where NAT would let them use up their node's rate limits. Any bridge
 * may belong to a container engine, so these chains pass only what is known to come from a machine.
 */
export const controlChains: Readonly<Record<string, nftables.ChainDefinition>> = {
  "forwarded-control": {
    rules: rules("inet", [
      [toHost4, goTo("to-control")],
      [toHost6, goTo("to-control")],
    ]),
  },
  "to-control": {
    rules: rules("inet", [
      [match(ct("direction"), "==", "reply"), goBack],
      [match(masked(meta("mark"), sandboxMark), "!=", 0), drop],
      [match(meta("iifname"), "in", set("uplinks")), goBack],
      ...machineBridges.map((name) => [match(meta("iifname"), "==", name), goBack]),
      [isSpoofed, drop],
      [match(payload("ip saddr"), "in", set("hosts4")), goBack],
      [match(payload("ip6 saddr"), "in", set("hosts6")), goBack],
      // New nodes join over the bridge that has this node's address, such as a bridge of virtual machines.
      [toHost4, toIncomingLink, goBack],
      [toHost6, toIncomingLink, goBack],
      [drop],
    ]),
  },
};
