// The kernel trace only shows that a policy dropped a probe. This finds which one, and a rule to allow it.

import { longestMessage } from "../../../cluster/index.ts";
import {
  type JudgedEnd,
  type Judgement,
  type Policies,
  type Sandbox,
  serviceOf,
} from "../../../cnm/index.ts";
import { familyOf, matchesName, protocolNumbers } from "../../../core/index.ts";
import {
  type Direction,
  directions,
  type Peer,
  type Policy,
  peerText,
  rulingText,
} from "../../../policy/index.ts";
import { type Denial, isJudged, type ProbeRuling, type Sighting } from "../evidence.ts";
import type { Round, Sender } from "../questions.ts";
import type { TraceParts } from "./trace-parts.ts";

/** Returns this host's policy decision for each probe. `sightings` are the host's trace events. */
export function rulingsOf(
  { controller }: Pick<TraceParts, "controller">,
  round: Pick<Round, "protocol" | "probes">,
  sightings: readonly Sighting[],
): ProbeRuling[] {
  const judge = controller.policies.judge();
  return round.probes.flatMap((_, probe) => {
    const seen = sightings.find((one) => one.probe === probe && isJudged(one));
    if (seen === undefined) return [];
    const protocol =
      round.protocol === "icmp" ? { 4: 1, 6: 58 }[familyOf(seen.source)] : protocolNumbers[round.protocol];
    const judgement = judge.judge({
      client: seen.source,
      server: seen.destination,
      protocol,
      port: seen.destinationPort ?? 0,
      isForwarded: seen.hook === "forward",
    });
    const { client, server, verdict, decision } = judgement;
    // Both hosts evaluate both ends. Each reports only its local container, to avoid listing a rule twice.
    const passed = directions.flatMap((direction) => {
      const end = direction === "egress" ? client : server;
      const text =
        end.kind === "container" && end.member.local !== undefined
          ? rulingText(direction, decision[direction])
          : undefined;
      if (text === undefined || decision[direction].ruling !== "denied") return text ?? [];
      return verdict === "audited" ? `${text}, but only in the mode audit` : [];
    });
    const denial =
      verdict === "denied" ? denialOf(controller.policies, judgement, round.protocol) : undefined;
    return passed.length === 0 && denial === undefined
      ? []
      : { probe, passed: passed.map(shortened), ...(denial && { denial }) };
  });
}

/** Returns why policy blocks a container from resolving an external name, or undefined if allowed. */
export function nameDenial(
  { controller }: Pick<TraceParts, "controller">,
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
  const judgement = controller.policies.judge().judgeLookup(sandbox.id, name);
  return judgement && denialOf(controller.policies, { ...judgement, port: port ?? 0 }, protocol);
}

/** Ranks a policy by selector specificity, so that suggested rules open as little as possible. */
function narrowness({ select: { container, service, stack, labels = {} } }: Policy): number {
  return (container ?? service) !== undefined
    ? Number.MAX_SAFE_INTEGER
    : 2 * Object.keys(labels).length + Number(stack !== undefined);
}

function denialOf(
  policies: Policies,
  { client, server, port, decision }: Judgement,
  protocol: Sender["protocol"],
): Denial {
  const denying = directions.filter((direction) => decision[direction].ruling === "denied");
  const ports = protocol === "icmp" ? "" : `, ports: [${port}${protocol === "udp" ? "/udp" : ""}]`;
  const adviceFor = (direction: Direction) => {
    const ruling = decision[direction];
    const [own, other] = direction === "egress" ? [client, server] : [server, client];
    const denying =
      own.kind === "container" && ruling.ruling === "denied"
        ? policies.list(own.network.scope).filter(({ name }) => ruling.policies.includes(name))
        : [];
    const [policy] = denying.toSorted((a, b) => narrowness(b) - narrowness(a));
    if (policy === undefined)
      return `Its engine has not told the labels of ${nameOf(own)}: \`weft doctor\` on its node says what to do.`;
    const rule = `{ ${direction === "egress" ? "to" : "from"}: [${peerText(peerFor(other, own))}]${ports} }`;
    if (narrowness(policy) > 0)
      return `To allow it, add this to the ${direction} of policy ${policy.name}: - ${rule}`;
    const select = peerFor(own.kind === "container" ? { ...own, isPeer: true } : own, own);
    return `To allow it, apply this policy: { name: ${select.service ?? nameOf(own)}-${direction}, network: ${policy.network}, select: ${peerText(select)}, ${direction}: [${rule}] }`;
  };
  return {
    client: shortened(nameOf(client)),
    server: shortened(nameOf(server)),
    reason: shortened(denying.map((direction) => rulingText(direction, decision[direction])).join(", and ")),
    advice: denying.map(adviceFor).map(shortened),
  };
}

/** Returns the most specific peer selector that a policy on `own` can use to match `end`. */
function peerFor(end: JudgedEnd, own: JudgedEnd): Peer {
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

function nameOf(end: JudgedEnd): string {
  return end.kind === "container"
    ? end.member.name
    : ((end.kind === "external" ? end.names[0] : undefined) ?? end.address);
}

function shortened(text: string): string {
  return text.slice(0, longestMessage);
}
