// The questions by which a trace reaches the nodes, in the order in which it asks them.

import { z } from "zod";
import { ProbeProtocol } from "../../api/index.ts";
import { listOf, Message, question } from "../../cluster/index.ts";
import { AddressText, IdText } from "../../store/index.ts";
import { Denial, most, NodeReport, Outcome } from "./evidence.ts";

/** Asks whether a node has a container with this name or alias. */
export const locateQuestion = question({
  name: "locate",
  body: z.object({ name: z.string() }),
  item: z.object({ container: Message, isAlias: z.boolean(), networks: listOf(Message, most.items) }),
});

/** What a name means to the source. `other family`: it has addresses, but none of the family that the user has asked for. */
const Lookup = z.object({
  result: z.enum(["address", "found", "node", "none", "other family", "failed", "silent"]),
  addresses: listOf(AddressText, most.probes),
  /** Set if the addresses are of IPv4, and the name has one of IPv6 too. */
  alsoIpv6: z.boolean().optional(),
  /** The file or the name servers that were asked. */
  asked: listOf(Message, most.items),
  /** Set if weft's resolver answers for itself: the servers that it asks for other names. */
  upstream: listOf(Message, most.items).optional(),
});
export type Lookup = z.infer<typeof Lookup>;

/** One probe. `tag` is its source port, or the id of its echo request. Rules find its packets by this number. */
const Probe = z.object({ address: AddressText, tag: z.int().min(1).max(65_535) });
export type Probe = z.infer<typeof Probe>;

/** Who sends what. Without a container, the host itself sends. */
const Sender = z.object({
  container: z.string().optional(),
  protocol: ProbeProtocol,
  port: z.int().optional(),
});
export type Sender = z.infer<typeof Sender>;

const Aim = z.object({
  lookup: Lookup,
  /** Set if the name has no address, and a policy keeps the source from looking it up outside. */
  denial: Denial.optional(),
  /** The source's networks. */
  networks: listOf(Message, most.items),
  /** Set if the target is a VIP or a port of the routing mesh. */
  service: z.object({ name: Message, isVip: z.boolean(), tasks: z.int().min(0) }).optional(),
  probes: listOf(Probe, most.probes),
  hasNoFreePort: z.boolean(),
  /** The nodes that the probes may pass. */
  nodes: listOf(IdText, most.items),
});
export type Aim = z.infer<typeof Aim>;

/** Asks the source's node to look up the target, and to prepare the probes. */
export const aimQuestion = question({
  name: "aim",
  body: Sender.extend({ to: z.string(), isIpv6: z.boolean() }),
  item: Aim,
});

/** Some probes that travel at the same time. With `size`, each is one packet of so many bytes. */
const Round = Sender.extend({ id: IdText, node: IdText, probes: z.array(Probe), size: z.int().optional() });
export type Round = z.infer<typeof Round>;

/** Asks a node to watch for the probes. It answers when it does. */
export const watchQuestion = question({ name: "watch", body: Round, item: z.never() });

/** Asks the source's node to send the probes. It answers with one outcome for each. */
export const probeQuestion = question({ name: "probe", body: Round, item: Outcome });

/** Asks a node to end its watch, and to tell what it has seen of some probes. */
export const reportQuestion = question({
  name: "report",
  body: z.object({ id: IdText, probes: z.array(z.int()), isVerbose: z.boolean(), hasFailed: z.boolean() }),
  item: NodeReport,
});
export type ReportRequest = z.infer<typeof reportQuestion.body>;
