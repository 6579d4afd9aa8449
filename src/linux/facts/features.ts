import { existsSync } from "node:fs";
import { parseAddress } from "../../core/index.ts";
import { inNewNetns, isKernelError } from "../kernel/index.ts";
import {
  conntrack,
  NETLINK_NETFILTER,
  NETLINK_ROUTE,
  NETLINK_XFRM,
  NetlinkSocket,
  nftables,
  rtnetlink,
  xfrm,
} from "../kernel/netlink/index.ts";

/** The kernel features that weft uses, as named in `weft doctor`. */
export const featureNames = [
  "bridge",
  "veth",
  "nftables NAT",
  "nftables bridge",
  "nftables egress",
  "conntrack",
  "IPv6",
  "macvlan",
  "ipvlan",
  "802.1Q",
  "dummy",
  "vxlan",
  "ESP",
  "WireGuard",
] as const;

export type FeatureName = (typeof featureNames)[number];

/** An optional kernel feature. */
export interface Feature {
  readonly name: FeatureName;
  readonly available: boolean;
  /** The kernel module that provides the feature. */
  readonly module: string;
  /** The weft functionality that depends on the feature. */
  readonly neededFor: string;
}

/** Tests a feature in the current namespace. Returns false or throws KernelError if unsupported. */
type Attempt = () => boolean;

interface Probe extends Pick<Feature, "module" | "neededFor"> {
  readonly attempt: Attempt;
}

/** Parent ifindexes for the probes. Two are needed, as macvlan and ipvlan can't share a parent. */
const lowerIndex = 1000;
const secondLowerIndex = 1001;

/**
 * Detects kernel features by creating an object of each type in a temporary namespace, which also autoloads
 * modules where possible. Throws KernelError if the namespace can't be created.
 */
export function probeFeatures(names: readonly FeatureName[]): readonly Feature[] {
  return inNewNetns(() => {
    // If this fails, so will the probes that need a parent link, but weft can't work without veth anyway.
    const pair = { kind: "veth", peer: { name: "lower2", index: secondLowerIndex } } as const;
    succeeds(link(pair, undefined, { name: "lower1", index: lowerIndex }));
    return names.map((name) => {
      const { attempt, ...feature } = probes[name];
      return { name, ...feature, available: succeeds(attempt) };
    });
  });
}

function succeeds(attempt: Attempt): boolean {
  try {
    return attempt();
  } catch (error) {
    if (isKernelError(error)) return false;
    throw error;
  }
}

function withSocket(family: number, work: (socket: NetlinkSocket) => void): true {
  const socket = NetlinkSocket.open(family);
  try {
    work(socket);
    return true;
  } finally {
    socket.close();
  }
}

function link(
  kind: rtnetlink.LinkKind,
  lower?: number,
  also: { readonly name?: string; readonly index?: number } = {},
): Attempt {
  const name = `probe-${rtnetlink.kindName(kind)}`;
  return () =>
    withSocket(NETLINK_ROUTE, (socket) =>
      socket.execute(rtnetlink.createLink({ name, kind, lower, ...also })),
    );
}

function natChain(): boolean {
  const { masquerade, priorities, rule } = nftables;
  const hook = { type: "nat", hook: "postrouting", priority: priorities.srcnat, policy: "accept" } as const;
  const definition = {
    family: "inet",
    table: "probe",
    sets: {},
    chains: { nat: { hook, rules: [rule("inet", [masquerade()])] } },
  } as const;
  return withSocket(NETLINK_NETFILTER, (socket) => nftables.commit(socket, nftables.createTable(definition)));
}

/** Creates a bridge-family chain. Some kernels have nftables but not CONFIG_NF_TABLES_BRIDGE. */
function bridgeChain(): boolean {
  const hook = { type: "filter", hook: "forward", priority: 0, policy: "accept" } as const;
  const definition = {
    family: "bridge",
    table: "probe",
    sets: {},
    chains: { frames: { hook, rules: [] } },
  } as const;
  return withSocket(NETLINK_NETFILTER, (socket) => nftables.commit(socket, nftables.createTable(definition)));
}

/**
 * Creates an egress chain that rewrites frames. The hook needs CONFIG_NETFILTER_EGRESS (Linux 5.16), and newer
 * kernels reject the rewrite in a user namespace.
 */
function egressChain(): boolean {
  const { expressionClause, rule } = nftables;
  const hook = { type: "filter", hook: "egress", priority: 0, policy: "accept", devices: ["lo"] } as const;
  const rewrite = rule("netdev", [
    expressionClause({ kind: "meta", key: "mark", into: 0 }),
    expressionClause({ kind: "payload-set", base: "link", offset: 4, length: 2, from: 0 }),
  ]);
  const definition = {
    family: "netdev",
    table: "probe",
    sets: {},
    chains: { frames: { hook, rules: [rewrite] } },
  } as const;
  return withSocket(NETLINK_NETFILTER, (socket) => nftables.commit(socket, nftables.createTable(definition)));
}

/** Creates an ESP state like those used by encrypted overlay networks. */
function espState(): boolean {
  const [source, destination] = [parseAddress("192.0.2.1"), parseAddress("192.0.2.2")];
  const state = { source, destination, spi: 0x100, reqid: 1, key: new Uint8Array(36) };
  return withSocket(NETLINK_XFRM, (socket) => socket.execute(xfrm.addState(state)));
}

const probes: Readonly<Record<FeatureName, Probe>> = {
  bridge: { module: "bridge", neededFor: "bridge networks", attempt: link({ kind: "bridge" }) },
  veth: { module: "veth", neededFor: "bridge network endpoints", attempt: link({ kind: "veth" }) },
  "nftables NAT": {
    module: "nft_masq",
    neededFor: "outbound access from bridge networks and container DNS",
    attempt: natChain,
  },
  "nftables bridge": {
    module: "nft-bridge",
    neededFor: "bridge networks attached to a physical network",
    attempt: bridgeChain,
  },
  "nftables egress": {
    module: "nf_tables",
    neededFor: "preserving client addresses in the routing mesh",
    attempt: egressChain,
  },
  conntrack: {
    module: "nf_conntrack_netlink",
    neededFor: "closing connections to ports that are no longer published",
    attempt: () => withSocket(NETLINK_NETFILTER, (socket) => void conntrack.listFlows(socket)),
  },
  IPv6: {
    module: "ipv6",
    neededFor: "networks with IPv6",
    attempt: () => existsSync("/proc/sys/net/ipv6"),
  },
  vxlan: {
    module: "vxlan",
    neededFor: "overlay networks",
    attempt: link({ kind: "vxlan", id: 1, port: 4789 }),
  },
  macvlan: {
    module: "macvlan",
    neededFor: "macvlan networks",
    attempt: link({ kind: "macvlan", mode: "bridge" }, lowerIndex),
  },
  ipvlan: {
    module: "ipvlan",
    neededFor: "ipvlan networks",
    attempt: link({ kind: "ipvlan" }, secondLowerIndex),
  },
  "802.1Q": {
    module: "8021q",
    neededFor: "VLAN sub-interfaces",
    attempt: link({ kind: "vlan", id: 2 }, lowerIndex),
  },
  dummy: {
    module: "dummy",
    neededFor: "macvlan and ipvlan networks without a parent",
    attempt: link({ kind: "dummy" }),
  },
  ESP: { module: "esp4", neededFor: "encrypted overlay networks", attempt: espState },
  WireGuard: {
    module: "wireguard",
    neededFor: "clusters with --wireguard",
    attempt: link({ kind: "wireguard" }, undefined, { name: "probe-wg" }),
  },
};
