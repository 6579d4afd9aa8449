// Schemas for nodes' trace reports. All fields are size-limited, because the data comes from untrusted nodes
// and containers.

import { z } from "zod";
import { TraceTimings } from "../../../api/index.ts";
import { listOf, StatusMessage } from "../../../cluster/index.ts";
import { AddressText, MacText } from "../../../core/store/index.ts";

/** Caps on addresses per trace, probes per round, containers traced per node, and the other lists in a report. */
export const limits = {
  targets: 256,
  probes: 16,
  tags: 1024,
  containers: 32,
  traceEvents: 600,
  rules: 40,
  items: 64,
  drifts: 256,
} as const;

export const Port = z.int().min(0).max(65_535);
export const Count = z.number().min(0);

/** A rule or chain policy that matched a packet. */
const RuleMatch = z.object({
  /** The table's family and name, such as `ip filter`. */
  table: StatusMessage,
  chain: StatusMessage,
  /** Unset for a chain policy. */
  handle: Count.optional(),
  verdict: z.enum(["accept", "drop", "queue", "continue"]),
  text: StatusMessage,
  /** Set if a third-party rule changed the packet or its connection tracking. */
  effect: z.enum(["nat", "conntrack", "mangle"]).optional(),
  /** For a drop, the software that manages the rule. `docker` stands for its network isolation only. */
  owner: z.enum(["ufw", "firewalld", "docker"]).optional(),
});
export type RuleMatch = z.infer<typeof RuleMatch>;

/** A packet observed entering or leaving a netfilter hook. */
const TraceEvent = z.object({
  /** Index of the probe this packet belongs to. Unset for ESP, ARP and neighbor discovery packets. */
  probe: Count.optional(),
  direction: z.enum(["forward", "return"]),
  /**
   * `inner` is the probe packet itself, and `tunnel` is the VXLAN packet that carries it. `esp` and
   * `neighbor` (ARP or NDP) packets can't be matched to a probe, so they are sampled from all traffic.
   */
  layer: z.enum(["inner", "tunnel", "esp", "neighbor"]),
  level: z.enum(["link", "bridge", "ip"]),
  hook: z.enum(["ingress", "prerouting", "input", "forward", "output", "postrouting"]),
  edge: z.enum(["start", "end"]),
  in: StatusMessage.optional(),
  out: StatusMessage.optional(),
  source: AddressText,
  destination: AddressText,
  sourcePort: Port.optional(),
  destinationPort: Port.optional(),
  /** Destination MAC address. */
  mac: MacText.optional(),
  vni: Count.optional(),
  /** The size of the IP packet in bytes. */
  length: Count,
  ttl: Count.optional(),
  mark: Count.optional(),
  /** Firewall rules that matched the packet between this trace event and the next. */
  rules: listOf(RuleMatch, limits.rules),
});
export type TraceEvent = z.infer<typeof TraceEvent>;

/** Whether the event is at a hook where network policies evaluate the probe. */
export function isPolicyHook({ direction, layer, level, hook }: TraceEvent): boolean {
  return (
    direction === "forward" && layer === "inner" && level === "ip" && (hook === "forward" || hook === "input")
  );
}

const TraceLink = z.object({
  name: StatusMessage,
  /** False if either end of the link is down. */
  hasCarrier: z.boolean(),
  mtu: Count,
  mac: MacText.optional(),
  addresses: listOf(AddressText, limits.items),
  /** The link's bridge, and whether it is an isolated port on that bridge. */
  bridge: StatusMessage.optional(),
  isIsolated: z.boolean(),
  /** Whether forwarding is enabled for packets arriving on this link. */
  forwards: z.boolean(),
  /** The weft network that this bridge or tunnel belongs to. Only tunnels have a VNI. */
  network: StatusMessage.optional(),
  vni: Count.optional(),
  isEncrypted: z.boolean().optional(),
  /** For a container's veth, the name of its host-side peer. */
  hostEnd: StatusMessage.optional(),
  isBridge: z.boolean().optional(),
  /** Set for a bridge port that isn't in the forwarding state. */
  isBlocked: z.boolean().optional(),
  /** ID of the attached XDP program. */
  xdp: Count.optional(),
  /** The tc filters that dropped or redirected packets during the trace, or whose effect is unknown. */
  filters: listOf(
    z.object({ parent: StatusMessage, text: StatusMessage, hasConsumed: z.boolean(), isOpaque: z.boolean() }),
    limits.items,
  ).optional(),
  /** A non-default qdisc, with the number of packets it dropped or delayed during the trace. */
  qdisc: z.object({ kind: StatusMessage, packets: Count }).optional(),
});
export type TraceLink = z.infer<typeof TraceLink>;

/** Kernel counters that increased during the trace. Only a hint, since other traffic affects them. */
export const KernelCounter = z.enum([
  "reverse path",
  "checksum",
  "receive buffer",
  "no IPsec state",
  "IPsec policy",
  "IP header",
  "IP reassembly",
  "TCP listener",
  "TCP timestamp",
  "TCP MD5 signature",
  "TCP minimum TTL",
]);
export type KernelCounter = z.infer<typeof KernelCounter>;

/** A sign of trouble on one of the application's own connections. See node/sockets.ts. */
export const Symptom = z.enum(["connecting", "unacknowledged", "unread", "blocked", "retransmitting"]);
export type Symptom = z.infer<typeof Symptom>;

/** A route, and the routing rule that selected it unless that is the default rule. */
const PacketRoute = z.object({
  /** `subnet` is the route that the kernel adds for a link's address. */
  kind: z.enum(["reject", "default", "subnet", "static"]),
  /** Unset if the rule itself rejects the packet. */
  text: StatusMessage.optional(),
  rule: StatusMessage.optional(),
  link: StatusMessage.optional(),
  gateway: AddressText.optional(),
});
export type PacketRoute = z.infer<typeof PacketRoute>;

/** How a namespace treats one exact packet of a failed probe. */
const PacketLookup = TraceEvent.pick({ probe: true, direction: true, layer: true, destination: true }).extend(
  {
    route: PacketRoute.optional(),
    /** The next best route that leads somewhere else. */
    overridden: PacketRoute.optional(),
    /** The matching IPsec policy, unless it is weft's. */
    ipsec: z
      .object({ text: StatusMessage, effect: z.enum(["block", "require", "encrypt", "no state"]) })
      .optional(),
  },
);
export type PacketLookup = z.infer<typeof PacketLookup>;

/** Trace data from one network namespace, either the host's or a container's. */
const NetnsReport = z.object({
  /** The container's name. Empty for the host. */
  container: StatusMessage,
  /** Why tracing in this namespace stopped early, if it did. */
  failure: StatusMessage.optional(),
  traceEvents: listOf(TraceEvent, limits.traceEvents),
  /** The container's endpoints according to weft's records. */
  endpoints: listOf(
    z.object({
      network: StatusMessage,
      isOverlay: z.boolean(),
      /** Set for macvlan and ipvlan. */
      isOnParent: z.boolean().optional(),
      mac: MacText.optional(),
      addresses: listOf(AddressText, limits.items),
    }),
    limits.items,
  ),
  /** The lists below include only entries relevant to the probes. `routes` omits unroutable IPs. */
  links: listOf(TraceLink, 2 * limits.items),
  routes: listOf(
    z.object({
      to: AddressText,
      link: StatusMessage.optional(),
      gateway: AddressText.optional(),
      isLocal: z.boolean(),
    }),
    limits.items,
  ),
  /** `mac` is unset if the neighbor hasn't been resolved. */
  neighbors: listOf(
    z.object({ address: AddressText, link: StatusMessage, mac: MacText.optional() }),
    limits.items,
  ),
  /** The probes that no process accepted or read. Unset if this wasn't checked. */
  unaccepted: listOf(Count, limits.probes).optional(),
  /** One entry for each troubled connection between the traced client and server. */
  symptoms: listOf(Symptom, limits.items).optional(),
  /** Listening sockets. Unset if the kernel can't list them. */
  listeners: listOf(
    z.object({ address: AddressText, port: Port, isIpv6Only: z.boolean(), isFull: z.boolean() }),
    limits.items,
  ).optional(),
  counters: listOf(KernelCounter, limits.items),
  /** The next three fields are collected only if a probe failed. */
  lookups: listOf(PacketLookup, 4 * limits.probes).optional(),
  /** The built-in iptables-legacy chains that have rules or a DROP policy. */
  legacyChains: listOf(
    z.object({ family: Count, table: StatusMessage, hook: StatusMessage }),
    limits.items,
  ).optional(),
  ignoresPing: z.boolean().optional(),
  isConntrackFull: z.boolean(),
  /** Set if so many packets from outside matched that the later ones were not traced. */
  isSaturated: z.boolean().optional(),
});
export type NetnsReport = z.infer<typeof NetnsReport>;

/** The owner of an address, according to a node's records. */
const AddressOwner = z.object({
  address: AddressText,
  kind: z.enum(["container", "service", "node"]),
  name: StatusMessage,
  /** The next four fields are set for remote endpoints. */
  node: StatusMessage.optional(),
  network: StatusMessage.optional(),
  mac: MacText.optional(),
  vtep: AddressText.optional(),
  /** Set for WireGuard peers. `isUp` is whether probes succeed over the current path. */
  wireguard: z.object({ relay: StatusMessage.optional(), isUp: z.boolean() }).optional(),
});
export type AddressOwner = z.infer<typeof AddressOwner>;

/** Why network policy denies a connection, and suggested rules to allow it. */
export const Denial = z.object({
  client: StatusMessage,
  server: StatusMessage,
  reason: StatusMessage,
  advice: listOf(StatusMessage, 2),
});
export type Denial = z.infer<typeof Denial>;

/** A host's policy decision for a probe. `passed` lists the rules that allowed it. */
const ProbeDecision = z.object({ probe: Count, passed: listOf(StatusMessage, 2), denial: Denial.optional() });
export type ProbeDecision = z.infer<typeof ProbeDecision>;

/** Everything that one node observed during a trace. */
export const NodeReport = z.object({
  /** The host namespace comes first. */
  namespaces: listOf(NetnsReport, 1 + limits.containers),
  owners: listOf(AddressOwner, 2 * limits.items),
  /** Unset if no policy applies. */
  decisions: listOf(ProbeDecision, limits.probes).optional(),
  /** The kernel's drop reasons. Unset if its drop monitor wasn't used. */
  drops: listOf(z.object({ probe: Count, reason: StatusMessage }), limits.probes).optional(),
  /** The service whose routing mesh port is being probed. */
  meshService: StatusMessage.optional(),
  /** Where this host's userland proxy forwards the probed port. */
  proxyTarget: z.object({ address: AddressText, port: Port }).optional(),
  /** Set if this node knows of a ready task for the probed service. */
  hasBackends: z.boolean().optional(),
});
export type NodeReport = z.infer<typeof NodeReport>;

/** One of weft's kernel objects that is missing or has changed. It serves the whole host if it has no subject. */
export const DriftedObject = z.object({
  description: StatusMessage,
  /** `links` carry frames, `routing` is routes and sysctls, and `rules` are in nftables. */
  area: z.enum(["links", "routing", "rules"]),
  /** The subjects: the container or network that the object serves, and the neighbor that it leads to. */
  container: StatusMessage.optional(),
  network: StatusMessage.optional(),
  mac: MacText.optional(),
});
export type DriftedObject = z.infer<typeof DriftedObject>;

/** The result of an HTTP request. */
const HttpOutcome = z.object({
  timings: TraceTimings,
  status: z.int().optional(),
  bodyBytes: Count,
  isComplete: z.boolean().optional(),
  /** Where a redirect leads, unless it also sets a cookie, which may change the next response. */
  location: StatusMessage.optional(),
  /** The phase that didn't complete. `error` is unset if it timed out. `isGarbled` means that the reply wasn't HTTP. */
  failure: z
    .object({
      phase: z.enum(["TLS", "FirstByte", "Body"]),
      error: StatusMessage.optional(),
      isGarbled: z.boolean().optional(),
    })
    .optional(),
});
export type HttpOutcome = z.infer<typeof HttpOutcome>;

/**
 * A probe's result as seen by its socket. `closed` and `reset` mean the connection ended right after the
 * handshake. `stalled` means only the handshake succeeded.
 */
export const ProbeOutcome = z.object({
  result: z.enum(["replied", "closed", "reset", "stalled", "silent", "error"]),
  errno: StatusMessage.optional(),
  rttMs: Count.max(60_000).optional(),
  /** The largest IP packet that the socket would send. */
  maxBytes: z.int().min(0).max(65_536).optional(),
  /** Set if a ping's reply doesn't prove that packets of its size can return. */
  reply: z.enum(["fragmented", "truncated"]).optional(),
  http: HttpOutcome.optional(),
  /** What the server sent before it hung up unasked. */
  parting: StatusMessage.optional(),
});
export type ProbeOutcome = z.infer<typeof ProbeOutcome>;
