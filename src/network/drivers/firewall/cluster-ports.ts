// Firewall rules that restrict access to the manager, etcd and gossip ports.

import { sandboxMark } from "../../../linux/kernel/index.ts";
import { nftables } from "../../../linux/kernel/netlink/index.ts";
import { fromBridge, isTracked, isUntracked, notrack } from "./filter.ts";

const { ct, drop, fib, ret, goTo, masked, match, meta, payload, rules, set } = nftables;

export const clusterPortSets = {
  /** The etcd port. Empty on hosts that don't run etcd. */
  etcd: { key: ["inet_service"] },
  /** The addresses of the other managers. */
  managers4: { key: ["ipv4_addr"] },
  managers6: { key: ["ipv6_addr"] },
  /** `control` holds the manager, etcd and gossip ports. `hosts4` and `hosts6` hold all node IPs. */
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
const allowManagers = [
  [match(payload("ip saddr"), "in", set("managers4")), ret],
  [match(payload("ip6 saddr"), "in", set("managers6")), ret],
] as const;

/** Lets only managers connect to etcd, because etcd can take half a second to reject a bad certificate. */
export const etcdChains: Readonly<Record<string, nftables.ChainDefinition>> = {
  "to-own-etcd": { rules: rules("inet", [...allowManagers, [drop]]) },
  // Filter outbound too: local users and containers would reach etcd from a trusted manager address.
  "to-other-etcd": {
    rules: rules("inet", [
      [match(meta("skuid"), "==", 0), ret],
      ...allowManagers,
      [match(payload("ip daddr"), "in", set("managers4")), drop],
      [match(payload("ip6 daddr"), "in", set("managers6")), drop],
    ]),
  },
};

/** Matches a packet to a control-plane port. */
export const toControl = [
  match(payload("th dport"), "in", set("control")),
  match(meta("l4proto"), "==", ["tcp", "udp"]),
] as const;
/** Flags spoofed packets from any engine's bridge for the `to-control` chain, or drops them if it can't. */
export const untrackSpoofed = [
  fromBridge,
  ...toControl,
  match(meta("iifname"), "!=", set("uplinks")),
  notrack,
  isTracked,
  drop,
] as const;
/** The bridges of libvirt, Proxmox, Multipass, LXC, LXD and Incus. Their guests can be nodes. */
const vmBridges = ["virbr*", "vmbr*", "mpqemubr*", "lxcbr*", "lxdbr*", "incusbr*"];
const toHost4 = match(payload("ip daddr"), "in", set("hosts4"));
const toHost6 = match(payload("ip6 daddr"), "in", set("hosts6"));
const toIncomingLink = match(fib(["daddr", "iif"], "type"), "==", "local");

/**
 * Blocks containers from the control-plane ports. After NAT, their traffic would count against their node's
 * rate limits. Any bridge could belong to a container engine, so only traffic known to come from a host or VM
 * is allowed.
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
      [match(ct("direction"), "==", "reply"), ret],
      [match(masked(meta("mark"), sandboxMark), "!=", 0), drop],
      [match(meta("iifname"), "in", set("uplinks")), ret],
      ...vmBridges.map((name) => [match(meta("iifname"), "==", name), ret]),
      [isUntracked, drop],
      [match(payload("ip saddr"), "in", set("hosts4")), ret],
      [match(payload("ip6 saddr"), "in", set("hosts6")), ret],
      // Allow traffic on a bridge that has this node's address, so that new nodes on it can join.
      [toHost4, toIncomingLink, ret],
      [toHost6, toIncomingLink, ret],
      [drop],
    ]),
  },
};
