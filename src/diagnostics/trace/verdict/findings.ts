// Turns the kernel's reports about a lost packet into a verdict. A finding is blamed only if it accounts for
// the loss. Anything else that touches the packet is reported as a fact, without a conclusion.

import { capitalized } from "../../../core/index.ts";
import type { PacketLookup, PacketRoute, TraceLink } from "../protocol/evidence.ts";
import {
  containerAt,
  linkOf,
  type NetnsView,
  nameAt,
  netnsWith,
  type PathStep,
  packetText,
  type TraceContext,
  type TraceFailure,
} from "./trace-context.ts";

/** A packet in a namespace, whether it was seen there or only expected. */
export type Packet = Pick<PathStep, "ns" | "direction" | "layer" | "destination"> &
  Partial<Pick<PathStep, "level">>;

/** A link on a packet's path, with its namespace. */
export interface PathLink {
  readonly ns: NetnsView;
  readonly link: TraceLink;
}

export function lookupOf(
  { probe }: TraceContext,
  { ns, direction, layer, destination }: Packet,
): Partial<PacketLookup> {
  const isSame = (one: PacketLookup) =>
    one.direction === direction && one.layer === layer && one.destination === destination;
  return ns.lookups?.find((one) => one.probe === probe && isSame(one)) ?? {};
}

/** Explains why the IP layer didn't send, forward or deliver a packet, if a route or IPsec policy stops it. */
export function rejected(ctx: TraceContext, packet: Packet): TraceFailure | undefined {
  const { ns } = packet;
  const { route, ipsec } = lookupOf(ctx, packet);
  if (route?.kind === "reject")
    return {
      cause: "no-route",
      verdict: `${ns.name} has no route to ${targetText(ctx, packet)}: ${routeText(route)} discards ${packetText(packet)}.`,
      advice: routeAdvice(ns, route),
      detail: "in the route lookup",
    };
  if (ipsec === undefined || ipsec.effect === "encrypt") return undefined;
  // The packet may have arrived encrypted, so the kernel must confirm that the policy rejected something.
  if (ipsec.effect === "require" && !ns.counters.includes("IPsec policy")) return undefined;
  const reasons = {
    block: "its action is block",
    require: "it requires encryption",
    "no state": "it has no security association (state)",
  };
  return {
    cause: "other",
    verdict: `The IPsec policy "${ipsec.text}" ${placeText(ns)} drops ${packetText(packet)} because ${reasons[ipsec.effect]}.`,
    advice: `weft did not create this policy. Find it with \`ip xfrm policy\` ${placeText(ns)}, and remove it or exempt this traffic.`,
    detail: "by an IPsec policy",
  };
}

/** Finds the first route that took a lost packet off its expected path, wherever the packet ended up. */
export function misrouted(
  ctx: TraceContext,
  forward: readonly PathStep[],
  steps: readonly PathStep[],
): TraceFailure | undefined {
  if (ctx.isLarge) return undefined; // a small probe got through on the same routes
  for (const [at, step] of steps.entries()) {
    const { ns, level, hook, isBridged, destination } = step;
    if (level !== "ip" || isBridged || (hook !== "forward" && hook !== "output")) continue;
    const { route, overridden } = lookupOf(ctx, step);
    const receiver = netnsWith(ctx, ns, destination);
    if (route?.link === undefined || steps.slice(at).some((later) => later.ns === receiver)) continue;
    if (overridden && isDetour(ctx, forward, step, route, overridden))
      return wrongRoute(ctx, step, route, overridden);
    const endpoint = receiver?.endpoints.find(({ addresses }) => addresses.includes(destination));
    const bridge = ns.links.find(
      ({ network }) => endpoint?.isOverlay === false && network === endpoint.network,
    );
    if (bridge?.isBridge && bridge.name !== route.link)
      return {
        cause: "no-route",
        verdict: `Interface ${linkText({ ns, link: bridge })} has no route, so ${packetText(step)} for ${targetText(ctx, step)} takes ${routeText(route)}.`,
        advice: `Restore the route to the network's subnet with \`ip route add SUBNET dev ${bridge.name}\` ${placeText(ns)}.`,
        suspects: ["links"],
      };
  }
  return undefined;
}

/** Whether the packet should have taken `overridden`. Most routes override another one for a good reason. */
function isDetour(
  ctx: TraceContext,
  forward: readonly PathStep[],
  { ns, layer, direction, source, destination }: PathStep,
  route: PacketRoute,
  overridden: PacketRoute,
): boolean {
  const isKnown = nameAt(ctx, ns, destination) !== destination;
  if (isWeftSubnet(ns, overridden)) return isKnown && !isWeftSubnet(ns, route);
  if (route.link === overridden.link) return false;
  const entry = forward.find((one) => one.ns === ns && one.level === "ip" && one.layer === layer);
  if (direction === "return" && entry?.in === overridden.link) return true;
  const link = linkOf(ns, route.link);
  if (route.kind === "subnet") return isEmptyBridge(link);
  // A multihomed host normally sends each packet from the link that has its source address.
  return overridden.kind === "subnet" && !link?.addresses.includes(source);
}

function isEmptyBridge(link: TraceLink | undefined): boolean {
  return link?.isBridge === true && !link.hasCarrier && link.network === undefined;
}

function isWeftSubnet(ns: NetnsView, route: PacketRoute): boolean {
  return route.kind === "subnet" && networkAt(ns, route.link) !== undefined;
}

/** Returns the weft network of a host's bridge or a container's interface. */
export function networkAt(ns: NetnsView, name: string | undefined): string | undefined {
  const link = linkOf(ns, name);
  return link?.network ?? ns.endpoints.find(({ mac }) => mac !== undefined && mac === link?.mac)?.network;
}

export function wrongRoute(
  ctx: TraceContext,
  packet: Packet,
  route: PacketRoute,
  overridden: PacketRoute,
): TraceFailure {
  const { ns } = packet;
  const network = networkAt(ns, route.link);
  const owner = network === undefined ? route.link : `network ${network}`;
  return {
    cause: "no-route",
    verdict: `${ns.name} routes ${packetText(packet)} for ${targetText(ctx, packet)} to ${route.gateway ?? route.link}: ${routeText(route)} overrides ${routeText(overridden)}.`,
    advice:
      route.kind === "subnet"
        ? `The subnet of ${owner} overlaps the destination. Change that subnet, or remove it.`
        : routeAdvice(ns, route),
  };
}

/** Explains a packet that vanished on one of `links`, if a tc filter there consumed packets during the trace. */
export function filtered(packet: Packet, links: readonly PathLink[]): TraceFailure | undefined {
  for (const hop of links) {
    const filter = hop.link.filters?.find(({ hasConsumed }) => hasConsumed);
    if (filter !== undefined)
      return {
        cause: "other",
        verdict: `${capitalized(packetText(packet))} was lost at ${linkText(hop)}, where the tc filter "${filter.text}" matched packets during the trace.`,
        advice: `Inspect it with \`tc -s filter show dev ${hop.link.name} ${filter.parent}\` ${placeText(hop.ns)}. Remove it, or exempt this traffic.`,
        detail: `at a tc filter on ${hop.link.name}`,
      };
  }
  return undefined;
}

/** Describes the programs on `links` that can consume a packet without leaving any evidence. */
export function opaquePrograms(links: readonly PathLink[]): readonly string[] {
  return links.flatMap((hop) => {
    const { xdp, filters = [] } = hop.link;
    const programs = filters.filter(({ isOpaque }) => isOpaque).map(({ text }) => `the tc filter "${text}"`);
    if (xdp !== undefined) programs.push(`XDP program ${xdp}`);
    return programs.map((program) => `Interface ${linkText(hop)} runs ${program}, which weft cannot trace.`);
  });
}

/** Describes any special routing or encryption of a packet, as sentences that each start with a space. */
export function handlingText(ctx: TraceContext, packet: Packet): string {
  if (packet.level === "bridge") return ""; // bridged frames aren't routed
  const { route, overridden, ipsec } = lookupOf(ctx, packet);
  const isSpecial =
    route &&
    overridden &&
    !isWeftSubnet(packet.ns, route) &&
    (route.kind !== "subnet" || route.link !== overridden.link);
  const routing = isSpecial
    ? ` ${packet.ns.name} used ${routeText(route)}, which overrides ${routeText(overridden)}.`
    : "";
  return ipsec ? `${routing} The IPsec policy "${ipsec.text}" applies to it.` : routing;
}

/** Reports a loss that no finding explains. `gap` says where the packet was last seen and first missed. */
export function unknownCause(
  ctx: TraceContext,
  packet: Packet,
  gap: string,
  links: readonly PathLink[] = [],
): TraceFailure {
  const { ns } = packet;
  const reasons = [...new Set(ctx.namespaces.map(({ node }) => node))].flatMap(({ name, drops = [] }) =>
    drops
      .filter(({ probe }) => probe === ctx.probe)
      .map(({ reason }) => `Kernel drop reason on ${name}: ${reason}.`),
  );
  const ruledOut = ["nftables rules"];
  if (ns.lookups !== undefined) ruledOut.push("rejecting routes", "blocking IPsec policies");
  if (links.length > 0) ruledOut.push("tc drop and redirect actions");
  const facts = [`Ruled out ${placeText(ns)}: ${ruledOut.join(", ")}.`];
  for (const one of new Set([ns, ...links.map((hop) => hop.ns)]))
    if (one.counters.length > 0)
      facts.push(
        `Drop counters that rose ${placeText(one)}, counting all traffic: ${one.counters.join(", ")}.`,
      );
  return {
    cause: "not-seen",
    verdict: [gap + handlingText(ctx, packet), ...reasons, ...opaquePrograms(links)].join(" "),
    advice: facts.join(" "),
    suspects: ["links"],
  };
}

export function routeText({ text, rule }: PacketRoute): string {
  if (text === undefined) return `the routing rule "${rule}"`;
  return `the route "${text}"${rule === undefined ? "" : ` (selected by the rule "${rule}")`}`;
}

function routeAdvice(ns: NetnsView, { rule }: PacketRoute): string {
  return rule === undefined
    ? `Remove or correct that route. To list routes, run \`ip route show table all\` ${placeText(ns)}.`
    : `Remove that rule, or add one before it that looks up this traffic in the main table. To list rules, run \`ip rule\` ${placeText(ns)}.`;
}

function targetText(ctx: TraceContext, { ns, destination }: Packet): string {
  const name = nameAt(ctx, ns, destination);
  return name === destination ? name : `${destination} (${name})`;
}

export function placeText({ container, name }: NetnsView): string {
  return `${container === "" ? "on" : "in"} ${name}`;
}

export function linkText({ ns, link }: PathLink): string {
  if (ns.container !== "") return `${link.name} in ${ns.name}`;
  const container = containerAt(ns, link.name);
  const role = container
    ? `the host-side veth for ${container.name}`
    : link.network && `the ${link.vni ? "tunnel" : "bridge"} for network ${link.network}`;
  return `${link.name} on ${ns.name}${role ? ` (${role})` : ""}`;
}

export function lastSeenText(last: PathStep): string {
  return `${capitalized(packetText(last))} was last seen ${placeText(last.ns)}, ${positionText(last)}`;
}

/** Describes where a packet was last seen, such as "in the forward hook". */
export function positionText({ level, hook, edge, out, ...step }: PathStep): string {
  if (hook === "postrouting" && edge === "end" && !step.isBridged)
    return `after leaving via ${out ?? "a deleted interface"}`;
  if (level === "bridge" || step.isBridged) return "in the bridge";
  return `${edge === "start" ? "in" : "after"} the ${hook} hook`;
}
