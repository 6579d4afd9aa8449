// The node RPCs that make up a trace, in the order they are called.

import { z } from "zod";
import { ProbeProtocol, TraceHttp, type TraceRequest } from "../../../api/index.ts";
import { listOf, nodeMethod, StatusMessage } from "../../../cluster/index.ts";
import { AddressText, IdText } from "../../../core/store/index.ts";
import { replyKinds } from "../../../network/dns/index.ts";
import { Denial, DriftedObject, limits, NodeReport, ProbeOutcome } from "./evidence.ts";
import type { InboundFilter } from "./inbound-rpcs.ts";

/** A request to trace one destination. `host` is the name for HTTP and TLS, if that isn't `To`. */
export type TargetRequest = TraceRequest & { readonly To: string; readonly host?: string | undefined };

/** RPC that finds a node's containers by name, alias or Compose service. */
export const locateRpc = nodeMethod({
  name: "locate",
  body: z.object({ name: z.string() }),
  item: z.object({
    container: StatusMessage,
    isAlias: z.boolean(),
    isOnHostNetwork: z.boolean(),
    /** The container's Compose project, if the name is its service. */
    project: StatusMessage.optional(),
    /** Set for a task. */
    service: StatusMessage.optional(),
    addresses: listOf(AddressText, limits.items),
    networks: listOf(StatusMessage, limits.items),
  }),
});

const DnsQuery = z.object({
  server: AddressText,
  name: StatusMessage,
  family: z.literal([4, 6]),
  kind: z.enum(replyKinds),
});
export type DnsQuery = z.infer<typeof DnsQuery>;

/** How the source resolved a name. `other family` means it has no address of the requested family. */
const TracedLookup = z.object({
  /** `own` is a standard /etc/hosts entry, such as the source's hostname. `records` are weft's DNS records. */
  result: z.enum(["address", "own", "hosts", "records", "dns", "node", "none", "other family"]),
  addresses: listOf(AddressText, limits.targets),
  /** Set if `addresses` are IPv4 but the name also has an IPv6 address. */
  alsoIpv6: z.boolean().optional(),
  /** The queries that glibc would send, in order. */
  queries: listOf(DnsQuery, limits.items),
  /** The search domain that answered. A wildcard gives the same answer for a random name. */
  search: z.object({ domain: StatusMessage, isWildcard: z.boolean() }).optional(),
  /** What weft's records say on the source's networks, if the answer came from elsewhere. */
  recorded: listOf(AddressText, limits.items).optional(),
  /** What DNS says about the exact name, if /etc/hosts or a search domain answered first. */
  exact: listOf(AddressText, limits.items).optional(),
  /** The failed query, repeated on each upstream server. Set only if the embedded resolver is responding. */
  upstream: listOf(DnsQuery, limits.items).optional(),
  /** Where forwarded queries leave from. Internal networks don't forward. */
  forwardsFrom: z.enum(["container", "host", "nowhere"]).optional(),
  hasMusl: z.boolean().optional(),
  /** resolv.conf is `unreadable` for the main process or `restricted` for others, or nsswitch.conf omits DNS. */
  configProblem: z.enum(["unreadable", "restricted", "nsswitch"]).optional(),
});
export type TracedLookup = z.infer<typeof TracedLookup>;

/** Where to send a probe. `size` pads its IP packet to that many bytes. */
const Packet = z.object({ address: AddressText, size: z.int().optional() });
export type Packet = z.infer<typeof Packet>;

/** `tag` is the probe's source port or ICMP echo ID, which trace rules use to match its packets. */
const Probe = Packet.extend({ tag: z.int().min(1).max(65_535) });
export type Probe = z.infer<typeof Probe>;

/** The source, protocol and port of a probe. Without `container`, the host sends it. */
const Sender = z.object({
  container: z.string().optional(),
  protocol: ProbeProtocol,
  port: z.int().optional(),
});
export type Sender = z.infer<typeof Sender>;

const TraceTarget = z.object({
  lookup: TracedLookup,
  /** Set if the name didn't resolve and policy blocks the source from looking it up externally. */
  denial: Denial.optional(),
  /** Whether the source is a task. */
  isTask: z.boolean().optional(),
  /** Names of the networks that the source container is connected to. */
  networks: listOf(StatusMessage, limits.items),
  /** Set if the target is a VIP or a routing mesh port. */
  service: z
    .object({ name: StatusMessage, isVip: z.boolean(), tasks: z.int().min(0), prefersLocal: z.boolean() })
    .optional(),
  /** The address of each connection to open. Repeated if it stands for several backends. */
  targets: listOf(AddressText, limits.targets),
  lookupMs: z.number(),
  /** The proxy variables in the source's environment that apply to the target. */
  proxies: listOf(z.object({ scheme: z.enum(["http", "https"]), address: StatusMessage }), 2),
  /** The nodes that the probes may pass through. */
  nodes: listOf(IdText, limits.items),
});
export type TraceTarget = z.infer<typeof TraceTarget>;

/** RPC that makes the source node resolve the target . */
export const resolveRpc = nodeMethod({
  name: "resolve-target",
  body: Sender.extend({ to: z.string(), isIpv6: z.boolean() }),
  item: TraceTarget,
});

/**
 * How to probe. For TCP:
 * - `connect` opens a connection and closes it. `hold` gives the server longer to close it first.
 * - `established` is like `connect`, but traces the packets after the handshake. It sends `request`, if any.
 * - `packet` sends only a SYN, which the application never sees. `sample` does so without a retry.
 *
 * For UDP and ICMP, every kind sends a datagram, and all but `sample` retry once.
 */
const ProbeSpec = Sender.extend({
  kind: z.enum(["connect", "hold", "established", "packet", "sample"]),
  timeoutMs: z.number().optional(),

  request: TraceHttp.extend({ host: z.string() }).optional(),
});
export type ProbeSpec = z.infer<typeof ProbeSpec>;

const Batch = ProbeSpec.extend({ packets: z.array(Packet) });

/** RPC that makes the source node choose a tag for each packet. */
export const tagRpc = nodeMethod({
  name: "tag-probes",
  body: Batch,
  item: z.object({ probes: listOf(Probe, limits.tags), hasNoFreePort: z.boolean() }),
});

/** A batch of concurrent probes. */
const ProbeRound = ProbeSpec.extend({ id: IdText, node: IdText, probes: z.array(Probe) });
/** With `inbound`, the round follows an outside client, and `probes` is empty until its attempts are known. */
export type ProbeRound = z.infer<typeof ProbeRound> & { readonly inbound?: InboundFilter };

/** RPC that tells a node about probes that it won't trace, so that it doesn't report them as flows. */
export const announceRpc = nodeMethod({ name: "announce-probes", body: ProbeRound, item: z.never() });

/** RPC that starts tracing on a node. Returns once tracing is active. */
export const watchRpc = nodeMethod({ name: "watch", body: ProbeRound, item: z.never() });

/** RPC that makes the source node send the probes. Returns one outcome per probe. */
export const probeRpc = nodeMethod({ name: "probe", body: ProbeRound, item: ProbeOutcome });

/** RPC that stops tracing on a node and returns its report for the given probes. */
export const reportRpc = nodeMethod({
  name: "report",
  body: z.object({ id: IdText, probes: z.array(z.int()), isVerbose: z.boolean(), hasFailed: z.boolean() }),
  item: NodeReport,
});
export type ReportRequest = z.infer<typeof reportRpc.body>;

/** RPC that compares a node's kernel with its desired state. This can take seconds on a large host. */
export const driftRpc = nodeMethod({
  name: "check-drift",
  body: z.object({}),
  item: listOf(DriftedObject, limits.drifts),
});
