import type { Trace, TraceHop } from "../../../api/index.ts";
import { listenerFor, whyNotListening } from "../../../containers/index.ts";
import { resolverAddress } from "../../../core/index.ts";
import { formatSocketAddress } from "../../../ports/index.ts";
import { dropAfter, foreignSource } from "./drops.ts";
import { hopsOf, placeOf, ruleLine } from "./hops.ts";
import { missingAddress } from "./lost-frame.ts";
import { hasArrived, isExit, pathOf } from "./path.ts";
import {
  destinationText,
  type Evidence,
  type Failure,
  holderOf,
  routeOf,
  type Scene,
  type Step,
  sceneOf,
  sourceText,
} from "./scene.ts";
import { noRoute, positionText, whyStopped, wrongChecksum } from "./stops.ts";

/** Maximum number of drifted objects listed per node. */
const mostDrift = 3;

/** Turns a probe's evidence into a list of hops and a verdict. This is a pure function. */
export function judge(evidence: Evidence, isVerbose: boolean): Trace {
  const scene = sceneOf(evidence);
  const [there, back] = [pathOf(scene, "there"), pathOf(scene, "back")];
  const isAnswered = scene.outcome.result === "answered" || scene.outcome.result === "closed";
  const stop = isAnswered ? undefined : stopOf(scene, there, back);
  const Hops = [...hopsOf(scene, there, isVerbose), ...listenerHop(there.at(-1))];
  if (stop === undefined || stop.last?.way === "back") Hops.push(...hopsOf(scene, back, isVerbose));
  if (stop === undefined)
    return { Reachable: true, ...success(scene, there.at(-1)), Hops, OtherFindings: [...unseenNodes(scene)] };
  const { cause, verdict, advice } = stop.failure;
  return {
    Reachable: false,
    Cause: cause,
    Verdict: verdict,
    Advice: advice,
    Hops: [...Hops, lastHop(scene, stop, isVerbose)],
    OtherFindings: [
      ...laterFaults(scene, there),
      ...driftOf(scene, stop.failure),
      ...unseenNodes(scene, stop.failure.quotedError),
    ],
  };
}

/** If the probe ended at a weft proxy, returns that node and the proxy's backend. */
export function proxyReached(evidence: Evidence) {
  const last = pathOf(sceneOf(evidence), "there").at(-1);
  const target =
    last && hasArrived(last) && last.place.container === "" ? last.place.node.proxyTarget : undefined;
  return last && target && listenerOf(last) && { node: last.place.node, ...target };
}

/** Returns the probe as it left its source, after any VIP translation. */
export function packetSent(evidence: Evidence): Step | undefined {
  const scene = sceneOf(evidence);
  return pathOf(scene, "there").find((step) => step.place === scene.source && isExit(step));
}

const stalled: Failure = {
  cause: "not-seen",
  verdict: "The server answers the handshake, but not the packet after it.",
  advice: "Look for a firewall on the way that does not accept established connections.",
  detail: "the packet after the handshake",
};

/** Where and why a probe or its reply stopped. */
interface Stop {
  readonly last: Step | undefined;
  readonly failure: Failure;
}

/** Returns undefined for a delivered but unanswered datagram, since many UDP servers don't reply. */
function stopOf(scene: Scene, there: readonly Step[], back: readonly Step[]): Stop | undefined {
  const [arrival, answer] = [there.at(-1), back.at(-1)];
  if (scene.outcome.result === "stalled") return { last: answer ?? arrival, failure: stalled };
  if (arrival === undefined) return { last: undefined, failure: neverSent(scene) };
  const isAnswerLost = answer !== undefined && !hasArrived(answer);
  // A reply proves that the probe made it through any untraced namespaces.
  const hasPassed =
    hasArrived(arrival) || (isAnswerLost && isExit(arrival) && dropAfter(arrival) === undefined);
  if (!hasPassed) return { last: arrival, failure: whyStopped(scene, there, there, arrival) };
  const deaf = hasArrived(arrival) ? notListening(arrival) : undefined;
  if (deaf !== undefined) return { last: arrival, failure: deaf };
  if (isAnswerLost)
    return { last: answer, failure: foreignSource(scene, there) ?? whyStopped(scene, there, back, answer) };
  if (answer !== undefined && scene.outcome.result === "silent")
    return { last: answer, failure: notTaken(there, answer) };
  const failure = notAnswered(scene, arrival);
  return failure && { last: arrival, failure };
}

function neverSent(scene: Scene): Failure {
  const { source, address, outcome, nodes, container } = scene;
  const reason = nodes[0]?.failure ?? source?.failure;
  if (source === undefined || reason !== undefined)
    return {
      cause: "not-seen",
      verdict: `The probe got no answer, and ${container || nodes[0]?.name} could not be watched: ${reason}.`,
      quotedError: reason,
      advice: "Try again.",
    };
  const lost = source.endpoints
    .flatMap(({ addresses }) => addresses)
    .find(
      (own) =>
        own.includes(":") === address.includes(":") &&
        !source.links.some(({ addresses }) => addresses.includes(own)),
    );
  const failure = noRoute(scene, { place: source }, address);
  if (lost !== undefined && failure.cause !== "link-down") return missingAddress(source, lost);
  if (routeOf(source, address) === undefined || outcome.errno === "EADDRNOTAVAIL") return failure;
  return {
    cause: "not-seen",
    verdict: `The probe has reached no hook of ${source.name}${outcome.errno === undefined ? "" : `: the kernel says ${outcome.errno}`}.`,
    advice: "Look there for IPsec policies and rules of the routing, by `ip xfrm policy` and `ip rule`.",
  };
}

function listenerOf({ place, destination, destinationPort = 0 }: Step) {
  return listenerFor(place.listeners ?? [], destination, destinationPort);
}

function notListening(arrival: Step): Failure | undefined {
  const { place, destination, destinationPort } = arrival;
  const why =
    place.listeners &&
    destinationPort !== undefined &&
    whyNotListening(place.listeners, destination, destinationPort);
  if (!why) return undefined;
  const isOtherAddress = place.listeners?.some(
    ({ address, port }) => port === destinationPort && address !== resolverAddress,
  );
  const onHost = `Publish the port, or start a server on ${place.name}. ${place.name} has no port ${destinationPort} of a container or a service at this address.`;
  return {
    cause: "no-listener",
    verdict: `${place.name} ${why}.`,
    advice: isOtherAddress
      ? `Let the server listen on all addresses: ${destination.includes(":") ? "::" : "0.0.0.0"}.${place.container === "" ? " If it is a published port, leave the address out of -p." : ""}`
      : place.container === ""
        ? onHost
        : "Use the port on which its server listens, or see why the server does not run.",
    detail: `nobody listens on ${destinationText(arrival)}`,
  };
}

function notAnswered(scene: Scene, arrival: Step): Failure | undefined {
  const { place, source } = arrival;
  const { result, errno } = scene.outcome;
  if (
    result === "silent" &&
    (listenerOf(arrival)?.isFull || (scene.protocol === "udp" && place.counters.includes("receive buffer")))
  )
    return {
      cause: "full-queue",
      verdict: `The server in ${place.name} does not take what comes to ${destinationText(arrival)}, so its queue is full.`,
      advice: "It hangs, or it is overloaded. Look at its log.",
      detail: "the listener's queue is full",
    };
  if (routeOf(place, source) === undefined) {
    const failure = noRoute(scene, arrival, source);
    const lead = failure.cause === "link-down" ? "The probe arrives." : "The probe arrives, but";
    return { ...failure, verdict: `${lead} ${failure.verdict}`, detail: "no route back" };
  }
  if (errno === "ECONNREFUSED")
    return {
      cause: "refused",
      verdict: `${place.name} refuses the probe to ${destinationText(arrival)}.`,
      advice: "See whether its server listens there, and on all interfaces.",
    };
  const garbled = wrongChecksum(arrival);
  const isUsual = scene.protocol === "udp" && result === "silent" && !place.counters.includes("IPsec policy");
  if (garbled !== undefined || isUsual) return garbled;
  return {
    cause: "not-seen",
    verdict: `The probe arrives in ${place.name}, which sends no answer.`,
    advice:
      scene.protocol === "icmp"
        ? "It may ignore pings, by a sysctl. Try a port."
        : "Look there for filters on the socket, IPsec policies, and rules of the routing.",
  };
}

function notTaken(there: readonly Step[], answer: Step): Failure {
  const [sent = answer] = there;
  if (sourceText(answer) === destinationText(sent))
    return (
      wrongChecksum(answer) ?? {
        cause: "not-seen",
        verdict: `The answer arrives in ${answer.place.name}, whose kernel does not take it.`,
        advice: "Try again.",
      }
    );
  return {
    cause: "foreign-source",
    verdict: `The answer comes from ${sourceText(answer)}, but the probe went to ${destinationText(sent)}. So ${answer.place.name} ignores it.`,
    advice:
      "The server has to answer from the address that was asked, and the answer has to pass the same NAT as the probe.",
  };
}

function success(scene: Scene, last: Step | undefined): Pick<Trace, "Verdict" | "Advice"> {
  const { container, nodes, address, port, protocol, outcome, isLarge } = scene;
  const target =
    port === undefined ? `${address}, by ping` : `${formatSocketAddress(address, port)}/${protocol}`;
  const name = last && hasArrived(last) ? `${last.place.name} at ` : "";
  const reaches = `${container || nodes[0]?.name} reaches ${name}${target}${isLarge && last ? `, also with ${last.length} bytes` : ""}.`;
  if (outcome.result === "closed")
    return {
      Verdict: `${reaches} The server has closed the connection at once.`,
      Advice: "A proxy does so if it does not reach its own server.",
    };
  if (outcome.result === "answered") return { Verdict: reaches, Advice: "" };
  return {
    Verdict: `${reaches} The server has not answered, as many UDP servers do not, so the way back was not seen.`,
    Advice: "",
  };
}

function listenerHop(last: Step | undefined): readonly TraceHop[] {
  const listener = last && hasArrived(last) ? listenerOf(last) : undefined;
  if (last === undefined || listener === undefined) return [];
  return [
    {
      ...placeOf(last),
      Step: "listener",
      Text: formatSocketAddress(listener.address, listener.port),
      Rules: [],
    },
  ];
}

function lastHop({ nodes, container }: Scene, { last, failure }: Stop, isVerbose: boolean): TraceHop {
  const Node = nodes[0]?.name ?? "";
  const Step = last && dropAfter(last) ? "dropped" : failure.cause === "not-seen" ? "not seen" : "lost";
  if (last === undefined)
    return {
      Node,
      Namespace: container || Node,
      Direction: "forward",
      Step,
      Text: "before it was sent",
      Rules: [],
    };
  const Text = failure.detail ?? (hasArrived(last) ? "after it has arrived" : positionText(last));
  return { ...placeOf(last), Step, Text, Rules: isVerbose ? last.rules.map(ruleLine) : [] };
}

/** Returns any further problems that the probe would have hit at its target. */
function laterFaults(scene: Scene, there: readonly Step[]): readonly string[] {
  const last = there.findLast(({ layer }) => layer === "inner");
  const target = last && !hasArrived(last) ? holderOf(scene, last.place, last.destination) : undefined;
  if (last === undefined || target === undefined || target.container === "") return [];
  return notListening({ ...last, place: target })?.verdict.split("\n") ?? [];
}

function driftOf({ places }: Scene, { repairNode }: Failure): readonly string[] {
  return [...new Set(places.map(({ node }) => node))]
    .filter(({ id }) => id !== repairNode)
    .flatMap(({ name, drift }) => {
      if (drift === undefined)
        return `${name} may differ from weft's plan: the comparison has failed or taken too long. \`weft drift\` there shows it.`;
      const listed = drift.slice(0, mostDrift).map((one) => `${one.identity} is ${one.drift}`);
      const more = drift.length > mostDrift ? ", and more" : "";
      return drift.length === 0
        ? []
        : `${name} differs from weft's plan: ${listed.join("; ")}${more}. \`weft drift\` there lists it.`;
    });
}

function unseenNodes({ nodes }: Scene, quotedError?: string): readonly string[] {
  return nodes.flatMap(({ name, failure }) =>
    failure === undefined || failure === quotedError ? [] : `${name} was not seen: ${failure}.`,
  );
}
