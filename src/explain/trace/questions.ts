// The node RPCs that make up a trace, in the order they are called.

import { z } from "zod";
import { ProbeProtocol } from "../../api/index.ts";
import { listOf, Message, question } from "../../cluster/index.ts";
import { AddressText, IdText } from "../../store/index.ts";
import { Denial, most, NodeReport, Outcome } from "./evidence.ts";

/** RPC that finds a node's containers by name or alias. */
export const locateQuestion = question({
  name: "locate",
  body: z.object({ name: z.string() }),
  item: z.object({ container: Message, isAlias: z.boolean(), networks: listOf(Message, most.items) }),
});

/** How the source resolved a name. `other family` means it has no address of the requested family. */
const Lookup = z.object({
  result: z.enum(["address", "found", "node", "none", "other family", "failed", "silent"]),
  addresses: listOf(AddressText, most.probes),
  /** Set if `addresses` are IPv4 but the name also has an IPv6 address. */
  alsoIpv6: z.boolean().optional(),
  /** The hosts file or name servers that were consulted. */
  asked: listOf(Message, most.items),
  /** The embedded resolver's upstream servers. Set only if the resolver itself is responding. */
  upstream: listOf(Message, most.items).optional(),
});
export type Lookup = z.infer<typeof Lookup>;

/** `tag` is the probe's source port or ICMP echo ID, which trace rules use to match its packets. */
const Probe = z.object({ address: AddressText, tag: z.int().min(1).max(65_535) });
export type Probe = z.infer<typeof Probe>;

/** The source, protocol and port of a probe. Without `container`, the host sends it. */
const Sender = z.object({
  container: z.string().optional(),
  protocol: ProbeProtocol,
  port: z.int().optional(),
});
export type Sender = z.infer<typeof Sender>;

const Aim = z.object({
  lookup: Lookup,
  /** Set if the name didn't resolve and policy blocks the source from looking it up externally. */
  denial: Denial.optional(),
  /** The source's networks. */
  networks: listOf(Message, most.items),
  /** Set if the target is a VIP or a routing mesh port. */
  service: z.object({ name: Message, isVip: z.boolean(), tasks: z.int().min(0) }).optional(),
  probes: listOf(Probe, most.probes),
  hasNoFreePort: z.boolean(),
  /** The nodes that the probes may pass through. */
  nodes: listOf(IdText, most.items),
});
export type Aim = z.infer<typeof Aim>;

/** RPC that makes the source node resolve the target and prepare the probes. */
export const aimQuestion = question({
  name: "aim",
  body: Sender.extend({ to: z.string(), isIpv6: z.boolean() }),
  item: Aim,
});

/** A batch of concurrent probes. If `size` is set, each is a single packet of that many bytes. */
const Round = Sender.extend({ id: IdText, node: IdText, probes: z.array(Probe), size: z.int().optional() });
export type Round = z.infer<typeof Round>;

/** RPC that starts tracing on a node. Returns once tracing is active. */
export const watchQuestion = question({ name: "watch", body: Round, item: z.never() });

/** RPC that makes the source node send the probes. Returns one outcome per probe. */
export const probeQuestion = question({ name: "probe", body: Round, item: Outcome });

/** RPC that stops tracing on a node and returns its report for the given probes. */
export const reportQuestion = question({
  name: "report",
  body: z.object({ id: IdText, probes: z.array(z.int()), isVerbose: z.boolean(), hasFailed: z.boolean() }),
  item: NodeReport,
});
export type ReportRequest = z.infer<typeof reportQuestion.body>;
