// What the nodes tell about a probe. A node may be hostile, and so may a container that names its links and chains. So all has limits.

import { z } from "zod";
import { DriftItem } from "../../api/index.ts";
import { listOf, Message } from "../../cluster/index.ts";
import { AddressText, MacText } from "../../store/index.ts";

/** The most probes of one trace, the most containers that a node watches, and the most items of other lists. */
export const most = { probes: 16, containers: 32, sightings: 600, rules: 40, items: 64 } as const;

const Port = z.int().min(0).max(65_535);
const Count = z.number().min(0);

/** A rule or a chain's policy that has met a packet. */
const RuleMatch = z.object({
  /** The table with its family: `ip filter`. */
  table: Message,
  chain: Message,
  /** Absent for the chain's policy. */
  handle: Count.optional(),
  verdict: z.enum(["accept", "drop", "queue", "continue"]),
  text: Message,
});
export type RuleMatch = z.infer<typeof RuleMatch>;

/** A packet at the start or at the end of one of netfilter's hooks. */
const Sighting = z.object({
  /** The number of the probe. Absent for a sample, which may be anybody's packet. */
  probe: Count.optional(),
  way: z.enum(["there", "back"]),
  /**
   * `inner`: the probe itself. `tunnel`: the VXLAN packet that carries it. Rules cannot look into ESP, and ARP is not about one probe,
   * so `esp` and `neighbour` are samples.
   */
  layer: z.enum(["inner", "tunnel", "esp", "neighbour"]),
  level: z.enum(["link", "bridge", "ip"]),
  hook: z.enum(["ingress", "prerouting", "input", "forward", "output", "postrouting"]),
  edge: z.enum(["start", "end"]),
  in: Message.optional(),
  out: Message.optional(),
  source: AddressText,
  destination: AddressText,
  sourcePort: Port.optional(),
  destinationPort: Port.optional(),
  /** The frame's destination. */
  mac: MacText.optional(),
  vni: Count.optional(),
  /** The size of the IP packet in bytes. */
  length: Count,
  /** What other tables have done with the packet before the next sighting. */
  rules: listOf(RuleMatch, most.rules),
});
export type Sighting = z.infer<typeof Sighting>;

/** Whether a sighting is at the place where the rules of policies see a probe. */
export function isJudged({ way, layer, level, hook }: Sighting): boolean {
  return way === "there" && layer === "inner" && level === "ip" && (hook === "forward" || hook === "input");
}

const Link = z.object({
  name: Message,
  isUp: z.boolean(),
  hasCarrier: z.boolean(),
  mtu: Count,
  mac: MacText.optional(),
  addresses: listOf(AddressText, most.items),
  /** The link's bridge, and whether the link is an isolated port of that bridge. */
  bridge: Message.optional(),
  isIsolated: z.boolean(),
  /** Whether the kernel forwards the packets that arrive here. */
  forwards: z.boolean(),
  /** The name of weft's network, for its bridge and its tunnel. Only a tunnel has a VNI. */
  network: Message.optional(),
  vni: Count.optional(),
  isEncrypted: z.boolean().optional(),
  /** For a container's veth: the name of its other end, on the host. */
  hostEnd: Message.optional(),
  /** Set if tc has a place for filters on it. They can take packets away without counting them. */
  hasFilters: z.boolean().optional(),
  /** A qdisc that somebody has added, with the packets that it has dropped or held back during the trace. */
  qdisc: z.object({ kind: Message, packets: Count }).optional(),
});
export type Link = z.infer<typeof Link>;

/** The kernel's counters that have risen during the trace. They only support a finding, because other packets raise them too. */
export const Counter = z.enum([
  "reverse path",
  "checksum",
  "receive buffer",
  "no IPsec state",
  "IPsec policy",
]);
export type Counter = z.infer<typeof Counter>;

/** One network namespace during a trace: a host's own, or a container's. */
const Place = z.object({
  /** The container's name. Empty for the host. */
  container: Message,
  /** Why the place was not watched to the end. */
  failure: Message.optional(),
  sightings: listOf(Sighting, most.sightings),
  /** What weft's records give the container. */
  endpoints: listOf(
    z.object({
      network: Message,
      isOverlay: z.boolean(),
      /** Set for macvlan and ipvlan. */
      isOnParent: z.boolean().optional(),
      mac: MacText.optional(),
      addresses: listOf(AddressText, most.items),
    }),
    most.items,
  ),
  /** The following lists have only what concerns the probes. An address without a route is not in `routes`. */
  links: listOf(Link, 2 * most.items),
  routes: listOf(
    z.object({
      to: AddressText,
      link: Message.optional(),
      gateway: AddressText.optional(),
      isLocal: z.boolean(),
    }),
    most.items,
  ),
  /** A neighbour without a MAC address has not answered. */
  neighbours: listOf(z.object({ address: AddressText, link: Message, mac: MacText.optional() }), most.items),
  /** The entries of tunnels. A bridge's entry for its tunnel has no VTEP. */
  fdb: listOf(z.object({ link: Message, mac: MacText, vtep: AddressText.optional() }), most.items),
  /** Absent if the kernel does not list them. */
  listeners: listOf(
    z.object({ address: AddressText, port: Port, isIpv6Only: z.boolean(), isFull: z.boolean() }),
    most.items,
  ).optional(),
  counters: listOf(Counter, most.items),
  usesLegacyIptables: z.boolean(),
  isConntrackFull: z.boolean(),
});
export type Place = z.infer<typeof Place>;

/** Whose address it is, as a node's records say. */
const Owner = z.object({
  address: AddressText,
  kind: z.enum(["container", "service", "node"]),
  name: Message,
  /** These are set for an endpoint on another node. */
  node: Message.optional(),
  network: Message.optional(),
  mac: MacText.optional(),
  vtep: AddressText.optional(),
  /** Set for a node that this one reaches by WireGuard. `isUp` says whether the daemons' probes pass that way. */
  wireguard: z.object({ relay: Message.optional(), isUp: z.boolean() }).optional(),
});
export type Owner = z.infer<typeof Owner>;

/** Why policies deny a connection, with the rules that would allow it. */
export const Denial = z.object({
  client: Message,
  server: Message,
  reason: Message,
  advice: listOf(Message, 2),
});
export type Denial = z.infer<typeof Denial>;

/** What a host's policies say about a probe. `passed` names the rules that allow it. */
const ProbeRuling = z.object({ probe: Count, passed: listOf(Message, 2), denial: Denial.optional() });
export type ProbeRuling = z.infer<typeof ProbeRuling>;

/** All that one node has seen. */
export const NodeReport = z.object({
  /** The host comes first. */
  places: listOf(Place, 1 + most.containers),
  owners: listOf(Owner, 2 * most.items),
  /** Absent if no policy has a say. */
  rulings: listOf(ProbeRuling, most.probes).optional(),
  /** The service whose port of the routing mesh the probes are for. */
  meshService: Message.optional(),
  /** Where weft's proxy on this host leads the probes' port. */
  proxyTarget: z.object({ address: AddressText, port: Port }).optional(),
  /** What differs from weft's plan. Absent if the comparison has failed or has not ended in time. */
  drift: listOf(z.object({ identity: Message, drift: DriftItem.shape.Drift }), most.items).optional(),
});
export type NodeReport = z.infer<typeof NodeReport>;

/** What became of a probe, as its socket tells. `closed`: the server accepted it and closed it at once. `stalled`: only the handshake has passed. */
export const Outcome = z.object({
  result: z.enum(["answered", "closed", "stalled", "silent", "error"]),
  errno: Message.optional(),
});
export type Outcome = z.infer<typeof Outcome>;
