// Schemas for nodes' trace reports. Everything is size-limited, because a node may be malicious, and so may
// the containers that name the links and chains.

import { z } from "zod";
import { DriftItem } from "../../api/index.ts";
import { listOf, Message } from "../../cluster/index.ts";
import { AddressText, MacText } from "../../store/index.ts";

/** Caps on probes per trace, containers traced per node, and the other lists in a report. */
export const most = { probes: 16, containers: 32, sightings: 600, rules: 40, items: 64 } as const;

const Port = z.int().min(0).max(65_535);
const Count = z.number().min(0);

/** A rule or chain policy that matched a packet. */
const RuleMatch = z.object({
  /** The table's family and name, such as `ip filter`. */
  table: Message,
  chain: Message,
  /** Unset for a chain policy. */
  handle: Count.optional(),
  verdict: z.enum(["accept", "drop", "queue", "continue"]),
  text: Message,
});
export type RuleMatch = z.infer<typeof RuleMatch>;

/** A packet observed entering or leaving a netfilter hook. */
const Sighting = z.object({
  /** The probe index. Unset for sampled packets, which may be unrelated traffic. */
  probe: Count.optional(),
  way: z.enum(["there", "back"]),
  /**
   * `inner` is the probe itself and `tunnel` is the VXLAN packet that carries it. `esp` and `neighbour` are
   * sampled, because rules can't see inside ESP and ARP isn't tied to one probe.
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
  /** Destination MAC address. */
  mac: MacText.optional(),
  vni: Count.optional(),
  /** The size of the IP packet in bytes. */
  length: Count,
  /** Rules in other tables that matched the packet before the next trace event. */
  rules: listOf(RuleMatch, most.rules),
});
export type Sighting = z.infer<typeof Sighting>;

/** Whether the event is at a hook where network policies evaluate the probe. */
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
  /** The link's bridge, and whether it is an isolated port on that bridge. */
  bridge: Message.optional(),
  isIsolated: z.boolean(),
  /** Whether forwarding is enabled for packets arriving on this link. */
  forwards: z.boolean(),
  /** The weft network that this bridge or tunnel belongs to. Only tunnels have a VNI. */
  network: Message.optional(),
  vni: Count.optional(),
  isEncrypted: z.boolean().optional(),
  /** For a container's veth, the name of its host-side peer. */
  hostEnd: Message.optional(),
  /** Set if the link has a tc filter hook. Filters can consume packets without counting a drop. */
  hasFilters: z.boolean().optional(),
  /** A non-default qdisc, with the number of packets it dropped or delayed during the trace. */
  qdisc: z.object({ kind: Message, packets: Count }).optional(),
});
export type Link = z.infer<typeof Link>;

/** Kernel counters that increased during the trace. Only a hint, since other traffic affects them. */
export const Counter = z.enum([
  "reverse path",
  "checksum",
  "receive buffer",
  "no IPsec state",
  "IPsec policy",
]);
export type Counter = z.infer<typeof Counter>;

/** Trace data from one network namespace, either the host's or a container's. */
const Place = z.object({
  /** The container's name. Empty for the host. */
  container: Message,
  /** Why tracing in this namespace stopped early, if it did. */
  failure: Message.optional(),
  sightings: listOf(Sighting, most.sightings),
  /** The container's endpoints according to weft's records. */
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
  /** The lists below include only entries relevant to the probes. `routes` omits unroutable IPs. */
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
  /** `mac` is unset if the neighbor hasn't been resolved. */
  neighbours: listOf(z.object({ address: AddressText, link: Message, mac: MacText.optional() }), most.items),
  /** Tunnel FDB entries. The bridge-side entry for a tunnel has no VTEP. */
  fdb: listOf(z.object({ link: Message, mac: MacText, vtep: AddressText.optional() }), most.items),
  /** Listening sockets. Unset if the kernel can't list them. */
  listeners: listOf(
    z.object({ address: AddressText, port: Port, isIpv6Only: z.boolean(), isFull: z.boolean() }),
    most.items,
  ).optional(),
  counters: listOf(Counter, most.items),
  usesLegacyIptables: z.boolean(),
  isConntrackFull: z.boolean(),
});
export type Place = z.infer<typeof Place>;

/** The owner of an address, according to a node's records. */
const Owner = z.object({
  address: AddressText,
  kind: z.enum(["container", "service", "node"]),
  name: Message,
  /** The next four fields are set for remote endpoints. */
  node: Message.optional(),
  network: Message.optional(),
  mac: MacText.optional(),
  vtep: AddressText.optional(),
  /** Set for WireGuard peers. `isUp` is whether probes succeed over the current path. */
  wireguard: z.object({ relay: Message.optional(), isUp: z.boolean() }).optional(),
});
export type Owner = z.infer<typeof Owner>;

/** Why network policy denies a connection, and suggested rules to allow it. */
export const Denial = z.object({
  client: Message,
  server: Message,
  reason: Message,
  advice: listOf(Message, 2),
});
export type Denial = z.infer<typeof Denial>;

/** A host's policy decision for a probe. `passed` lists the rules that allowed it. */
const ProbeRuling = z.object({ probe: Count, passed: listOf(Message, 2), denial: Denial.optional() });
export type ProbeRuling = z.infer<typeof ProbeRuling>;

/** Everything that one node observed during a trace. */
export const NodeReport = z.object({
  /** The host namespace comes first. */
  places: listOf(Place, 1 + most.containers),
  owners: listOf(Owner, 2 * most.items),
  /** Unset if no policy applies. */
  rulings: listOf(ProbeRuling, most.probes).optional(),
  /** The service whose routing mesh port is being probed. */
  meshService: Message.optional(),
  /** Where this host's userland proxy forwards the probed port. */
  proxyTarget: z.object({ address: AddressText, port: Port }).optional(),
  /** Drift from the desired state. Unset if the check failed or timed out. */
  drift: listOf(z.object({ identity: Message, drift: DriftItem.shape.Drift }), most.items).optional(),
});
export type NodeReport = z.infer<typeof NodeReport>;

/**
 * A probe's result as seen by its socket. `closed` means the server accepted the connection and closed it
 * immediately. `stalled` means only the handshake succeeded.
 */
export const Outcome = z.object({
  result: z.enum(["answered", "closed", "stalled", "silent", "error"]),
  errno: Message.optional(),
});
export type Outcome = z.infer<typeof Outcome>;
