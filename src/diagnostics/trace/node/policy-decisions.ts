// Works out which network policy dropped a probe, and suggests a rule that would allow it.

import { maxMessageLength } from "../../../cluster/index.ts";
import { familyOf, icmpNumbers, matchesName, protocolNumbers } from "../../../core/index.ts";
import {
  type Evaluation,
  type Policies,
  type ResolvedEnd,
  type Sandbox,
  serviceOf,
} from "../../../network/cnm/index.ts";
import {
  type Direction,
  decisionText,
  directions,
  type Policy,
  type PolicyPeer,
  peerText,
} from "../../../network/policy-rules/index.ts";
import { type Denial, isPolicyHook, type ProbeDecision, type TraceEvent } from "../protocol/evidence.ts";
import type { ProbeRound, Sender } from "../protocol/rpcs.ts";
import type { TraceDeps } from "./trace-deps.ts";

/** Returns this host's policy decision for each probe. `traceEvents` are the host's trace events. */
export function decisionsOf(
  { controller }: Pick<TraceDeps, "controller">,
  round: Pick<ProbeRound, "protocol" | "probes">,
  traceEvents: readonly TraceEvent[],
): ProbeDecision[] {
  const evaluator = controller.policies.evaluator();
  return round.probes.flatMap((_, probe) => {
    const seen = traceEvents.find((one) => one.probe === probe && isPolicyHook(one));
    if (seen === undefined) return [];
    const protocol =
      round.protocol === "icmp" ? icmpNumbers[familyOf(seen.source)] : protocolNumbers[round.protocol];
    const evaluation = evaluator.evaluate({
      client: seen.source,
      server: seen.destination,
      protocol,
      port: seen.destinationPort ?? 0,
      isForwarded: seen.hook === "forward",
    });
    const { client, server, verdict, decision } = evaluation;
    // Report rules only for the local container. The remote container's host reports the rest.
    const passed = directions.flatMap((direction) => {
      const end = direction === "egress" ? client : server;
      const text =
        end.kind === "container" && end.member.local !== undefined
          ? decisionText(direction, decision[direction])
          : undefined;
      if (text === undefined || decision[direction].ruling !== "denied") return text ?? [];
      return verdict === "audited" ? `${text} (audit mode, not enforced)` : [];
    });
    const denial =
      verdict === "denied" ? denialOf(controller.policies, evaluation, round.protocol) : undefined;
    return passed.length === 0 && denial === undefined
      ? []
      : { probe, passed: passed.map(truncate), ...(denial && { denial }) };
  });
}

/** Returns why policy blocks a container from resolving an external name, or undefined if allowed. */
export function nameDenial(
  { controller }: Pick<TraceDeps, "controller">,
  sandbox: Sandbox,
  name: string,
  { protocol, port }: Sender,
): Denial | undefined {
  const { patterns, others } = controller.policies.nameRules(sandbox.id);
  if (
    others.startsWith("forward") ||
    patterns.some((pattern) => matchesName(pattern, name.toLowerCase().replace(/\.$/, "")))
  )
    return undefined;
  const evaluation = controller.policies.evaluator().evaluateLookup(sandbox.id, name);
  return evaluation && denialOf(controller.policies, { ...evaluation, port: port ?? 0 }, protocol);
}

/** Ranks a policy by selector specificity, so that suggested rules open as little as possible. */
function specificity({ select: { container, service, stack, labels = {} } }: Policy): number {
  return (container ?? service) !== undefined
    ? Number.MAX_SAFE_INTEGER
    : 2 * Object.keys(labels).length + Number(stack !== undefined);
}

function denialOf(
  policies: Policies,
  { client, server, port, decision }: Evaluation,
  protocol: Sender["protocol"],
): Denial {
  const denying = directions.filter((direction) => decision[direction].ruling === "denied");
  const ports = protocol === "icmp" ? "" : `, ports: [${port}${protocol === "udp" ? "/udp" : ""}]`;
  const adviceFor = (direction: Direction) => {
    const result = decision[direction];
    const [own, other] = direction === "egress" ? [client, server] : [server, client];
    const denying =
      own.kind === "container" && result.ruling === "denied"
        ? policies.list(own.network.scope).filter(({ name }) => result.policies.includes(name))
        : [];
    const [policy] = denying.toSorted((a, b) => specificity(b) - specificity(a));
    if (policy === undefined)
      return `The container engine has not reported labels for ${nameOf(own)}. Run \`weft doctor\` on its node for a fix.`;
    const rule = `{ ${direction === "egress" ? "to" : "from"}: [${peerText(peerFor(other, own))}]${ports} }`;
    if (specificity(policy) > 0)
      return `To allow it, add this ${direction} rule to policy ${policy.name}: - ${rule}`;
    const select = peerFor(own.kind === "container" ? { ...own, isPeer: true } : own, own);
    return `To allow it, apply this policy: { name: ${select.service ?? nameOf(own)}-${direction}, network: ${policy.network}, select: ${peerText(select)}, ${direction}: [${rule}] }`;
  };
  return {
    client: truncate(nameOf(client)),
    server: truncate(nameOf(server)),
    reason: truncate(denying.map((direction) => decisionText(direction, decision[direction])).join(", and ")),
    advice: denying.map(adviceFor).map(truncate),
  };
}

/** Returns the most specific peer selector that a policy on `own` can use to match `end`. */
function peerFor(end: ResolvedEnd, own: ResolvedEnd): PolicyPeer {
  if (end.kind === "external" && end.names[0] !== undefined) return { dns: end.names[0] };
  if (
    end.kind !== "container" ||
    !end.isPeer ||
    own.kind !== "container" ||
    own.network.id !== end.network.id
  )
    return { cidr: end.address };
  const service = serviceOf(end.member);
  return service === undefined ? { container: end.member.name } : { service };
}

function nameOf(end: ResolvedEnd): string {
  return end.kind === "container"
    ? end.member.name
    : ((end.kind === "external" ? end.names[0] : undefined) ?? end.address);
}

function truncate(text: string): string {
  return text.slice(0, maxMessageLength);
}
