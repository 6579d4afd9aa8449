// Verdicts for an outside client. Failures on a node are explained like those of a probe. What differs is the two
// ends: the path starts where the packet enters a node, and only the client's ACK proves that the reply arrived.

import type { InboundTraceRequest, Trace, TraceHop } from "../../../api/index.ts";
import type { Id, IpAddress } from "../../../core/index.ts";
import { formatSocketAddress, isUnspecified } from "../../../network/ports/index.ts";
import type { Attempt, Publication } from "../protocol/inbound-rpcs.ts";
import { locationOf } from "./hops.ts";
import { hasArrived, isExit, pathOf } from "./path.ts";
import {
  contextOf,
  destinationText,
  type Evidence,
  linkOf,
  type PathStep,
  sourceText,
} from "./trace-context.ts";
import { evaluateTrace, proxyReached } from "./verdict.ts";

/** A node, and what it reported while it watched the port. */
export type WatchedNode = Evidence["nodes"][number] & {
  readonly published: readonly Publication[];
  readonly attempts: readonly Attempt[];
};

/** An attempt, and the node that it reached first. */
type EnteredAttempt = Attempt & { readonly entry: Id };

/** The attempts that were followed, and the nodes' reports. Plain data, so that tests can record it. */
export interface InboundEvidence extends Pick<Evidence, "protocol"> {
  readonly port: number;
  readonly attempts: readonly EnteredAttempt[];
  readonly nodes: readonly WatchedNode[];
}

/** What happened to an attempt after it reached a node. */
interface Diagnosis {
  readonly trace: Trace;
  /** Set if the evidence was cut short, so that another attempt may say more. */
  readonly isIncomplete?: boolean;
  /** Set if the client's packets can't be followed any further, but a probe from this node can continue. */
  readonly onward?:
    | { readonly node: Id; readonly address: IpAddress; readonly port?: number | undefined }
    | undefined;
}

interface AttemptResult extends Diagnosis {
  /** The verdict's first sentence, which names the client. */
  readonly lead: string;
  readonly evidence: Evidence;
}

/** Explains a wait during which no packet arrived. */
export function nothingReceived(request: InboundTraceRequest, nodes: readonly WatchedNode[]): Trace {
  const { Client = "outside", To = "the client's target address", Port, Protocol, WaitSeconds } = request;
  const watched = nodes.filter(({ failure }) => failure === undefined);
  const missed = [...groupNames(nodes, ({ failure }) => (failure === undefined ? [] : [failure]))].map(
    ([failure, names]) => ` Could not watch ${names}: ${failure}.`,
  );
  const where = missed.length === 0 && watched.length > 1 ? "any node" : namesText(watched);
  const retry =
    request.Client === undefined
      ? ""
      : ` If the client may have another address, such as an IPv6 one, run \`weft trace outside ${Port}/${Protocol}\`.`;
  return {
    Reachable: false,
    Cause: "nothing-received",
    Verdict: `Nothing from ${Client} reached port ${Port}/${Protocol} on ${where} within ${WaitSeconds}s.${missed.join("")}`,
    Advice: `If the client tried, look in front of the node: check the provider's firewall or security group, the router's port forwarding, and that ${To} leads to the node (DNS).${retry}\n${publicationsText(Port, watched)}`,
    Hops: [],
    OtherFindings: [],
  };
}

/** Evaluates each attempt and returns the most informative: a failure, or else a success. */
export function evaluateAttempts(all: InboundEvidence, isVerbose: boolean): AttemptResult {
  const rank = ({ trace, isIncomplete }: AttemptResult) => (isIncomplete ? 2 : Number(trace.Reachable));
  return all.attempts
    .map((attempt, probe) => evaluateAttempt(all, attempt, probe, isVerbose))
    .reduce((best, one) => (rank(one) < rank(best) ? one : best));
}

function evaluateAttempt(
  { protocol, port, nodes }: InboundEvidence,
  attempt: EnteredAttempt,
  probe: number,
  isVerbose: boolean,
): AttemptResult {
  const { client, address, isAcked, entry } = attempt;
  const evidence: Evidence = {
    ...{ protocol, address, port, probe, kind: "packet", isLarge: false, container: "", isInbound: true },
    outcome: { result: isAcked ? "replied" : "silent" },
    nodes: nodes.toSorted((a, b) => Number(b.id === entry) - Number(a.id === entry)),
  };
  const { trace, ...diagnosis } = diagnose(evidence, attempt, publicationsText(port, nodes), isVerbose);
  const lead = `${client} reached ${evidence.nodes[0]?.name} at ${formatSocketAddress(address, port)}/${protocol}.`;
  const reword = (text: string) => text.replace(/\b([Tt]he) probe\b/g, "$1 request");
  const Hops = [...pathOf(contextOf(evidence), "forward").slice(0, 1).map(entryHop), ...trace.Hops];
  const Verdict = `${lead} ${reword(trace.Verdict)}`;
  return { ...diagnosis, lead, evidence, trace: { ...trace, Verdict, Advice: reword(trace.Advice), Hops } };
}

function diagnose(
  evidence: Evidence,
  attempt: EnteredAttempt,
  publications: string,
  isVerbose: boolean,
): Diagnosis {
  const { protocol, port, nodes } = evidence;
  const ctx = contextOf(evidence);
  const [forward, returnPath] = [pathOf(ctx, "forward"), pathOf(ctx, "return")];
  const [arrival, reply] = [forward.at(-1), returnPath.at(-1)];
  const trace = evaluateTrace(evidence, isVerbose);
  if (trace.Cause === "no-listener" && arrival?.ns === ctx.source)
    return { trace: { ...trace, Advice: `${trace.Advice}\n${publications}` } };
  if (trace.Cause === "no-listener" || trace.Hops.at(-1)?.Step === "dropped") return { trace };

  // Evaluating the attempt as answered gives the hops of both directions, without a loss at the end.
  const { Hops, OtherFindings } = evaluateTrace({ ...evidence, outcome: { result: "replied" } }, isVerbose);
  const works = (Verdict: string): Trace => ({ Reachable: true, Verdict, Advice: "", Hops, OtherFindings });
  const fails = (Verdict: string, Advice: string): Trace => ({
    ...works(Verdict),
    Reachable: false,
    Cause: "not-seen",
    Advice,
  });
  // weft's proxy completes the handshake itself, and then opens its own connection to the server.
  const proxy = proxyReached(evidence);
  const receiver = arrival && hasArrived(arrival) ? arrival.ns.name : "The server";
  const server = proxy ? "weft's proxy" : receiver;
  const hasLeft =
    reply !== undefined &&
    isExit(reply) &&
    reply.ns === ctx.source &&
    forward.some((step) => step.ns === reply.ns && step.in === reply.out);
  const replied = hasLeft ? `${server} replied via ${reply.out} on ${reply.ns.name}` : `${server} replied`;
  const lastSeen = untraceableEnd(attempt, arrival, reply);
  const onward = proxy
    ? { ...proxy, node: proxy.node.id }
    : lastSeen &&
      arrival && { node: attempt.entry, address: arrival.destination, port: arrival.destinationPort };

  if (attempt.isAcked)
    return {
      trace: works(`${replied}, and the client completed the TCP handshake.`),
      onward: proxy && onward,
    };
  if (hasLeft && protocol === "udp")
    return { trace: works(`${replied}. weft cannot see whether the reply arrived.`), onward };
  if (hasLeft) {
    const advice = `Check that firewalls in front of ${reply.ns.name} allow replies from port ${port}, and that its gateway has a route to the client. If the address isn't yours, it may be a port scanner.`;
    return { trace: fails(`${replied}, but the client never acknowledged the reply.`, advice), onward };
  }
  if (trace.Reachable)
    return { trace: works(`${server} received the datagram, but no reply was seen.`), onward };
  // A missing trace event proves nothing once a namespace has stopped marking packets.
  if (arrival === undefined || forward.some(({ ns }) => ns.node.namespaces.some((one) => one.isSaturated))) {
    const reason = nodes[0]?.failure ?? "the node is too busy, or a container network uses the same address";
    const advice = `To follow only this client, run \`weft trace ${attempt.client} ${port}/${protocol}\` and connect once.`;
    return { trace: fails(`It could not be followed: ${reason}.`, advice), isIncomplete: true };
  }
  if (lastSeen === undefined) return { trace };
  const verdict = `It got no reply, and could not be followed beyond ${lastSeen.out} on ${lastSeen.ns.name}.`;
  return { trace: fails(verdict, "Try again."), onward };
}

/**
 * Returns the last step if the packet then went where the client's address doesn't identify it: into a tunnel,
 * through source NAT, or into an untraced namespace that replied.
 */
function untraceableEnd({ client }: Attempt, arrival: PathStep | undefined, reply: PathStep | undefined) {
  const last = arrival && hasArrived(arrival) ? reply : arrival;
  if (last === undefined || !isExit(last)) return undefined;
  const isHidden = last === arrival && (last.source !== client || reply !== undefined);
  return isHidden || linkOf(last.ns, last.out)?.vni !== undefined ? last : undefined;
}

function entryHop(step: PathStep): TraceHop {
  const Text = `${sourceText(step)} -> ${destinationText(step)} via ${step.in}`;
  return { ...locationOf(step), Step: "received", Text, Rules: [] };
}

/** Says who publishes the port, which shows a wrong node, address or protocol. */
function publicationsText(port: number, nodes: readonly WatchedNode[]): string {
  const groups = groupNames(nodes, ({ published }) =>
    published.map(({ owner, protocol, hostAddress }) => {
      const isBound = hostAddress !== undefined && !isUnspecified(hostAddress);
      return `as ${isBound ? formatSocketAddress(hostAddress, port) : port}/${protocol} by ${owner}`;
    }),
  );
  const watched = namesText(nodes.filter(({ failure }) => failure === undefined));
  if (groups.size === 0) return `weft does not publish port ${port} on ${watched}.`;
  return `The port is published ${[...groups].map(([text, names]) => `${text} on ${names}`).join(", and ")}.`;
}

/** Maps each text to the names of the nodes that have it. */
function groupNames(nodes: readonly WatchedNode[], textsOf: (node: WatchedNode) => readonly string[]) {
  const texts = [...new Set(nodes.flatMap(textsOf))];
  return new Map(
    texts.map((text) => [text, namesText(nodes.filter((node) => textsOf(node).includes(text)))]),
  );
}

function namesText(nodes: readonly WatchedNode[]): string {
  return nodes.length > 5 ? `${nodes.length} nodes` : nodes.map(({ name }) => name).join(", ");
}
