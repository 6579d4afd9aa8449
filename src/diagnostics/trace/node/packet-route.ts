// The kernel reports which route a packet takes, but not which rule selected it, which route it overrides, or
// what rejected the packet. To find those, we replay the rules and keep the result only if the kernel agrees.

import { compact, contains, familyOf, type IpAddress, lengthOf, type Prefix } from "../../../core/index.ts";
import { type NetlinkSocket, type PacketFlow, rtnetlink } from "../../../linux/kernel/netlink/index.ts";
import type { PacketLookup, PacketRoute } from "../protocol/evidence.ts";

const FIB_RULE_INVERT = 2;
const mainRulePriority = 32_766;
const rejections: readonly unknown[] = ["blackhole", "unreachable", "prohibit"];

/** A route that applies to a packet, or a rule that rejects it without one. */
interface Candidate {
  readonly rule?: rtnetlink.RoutingRule | undefined;
  readonly route?: rtnetlink.Route | undefined;
}

/** Returns a function that looks up a packet's route and the route it overrides. Both throw KernelError. */
export function routeFinder(socket: NetlinkSocket, links: readonly rtnetlink.Link[]) {
  const rules = rtnetlink.listRules(socket);
  const routes = rtnetlink.listSiteRoutes(socket);
  return (flow: PacketFlow): Pick<PacketLookup, "route" | "overridden"> => {
    const matching = routes
      .filter(({ destination }) => contains(destination, flow.destination))
      .sort((a, b) => lengthOf(b.destination) - lengthOf(a.destination)); // dumps are ordered by metric
    const candidates = rules
      .filter((rule) => matches(rule, flow))
      .flatMap((rule) => candidatesOf(rule, matching));
    const [first] = candidates;
    const route = rtnetlink.routeOfFlow(socket, flow);
    if (route === undefined) return first && isRejecting(first) ? { route: describe(first, links) } : {};
    if (route.type !== "unicast" || route.nextHops !== undefined) return {};
    const overridden = candidates.find(
      ({ route: other }) =>
        other?.type === "unicast" && (other.link !== route.link || other.gateway !== route.gateway),
    );
    return compact({
      route: describe({ route, rule: first?.route?.table === route.table ? first?.rule : undefined }, links),
      overridden: overridden && describe(overridden, links),
    });
  };
}

function matches(rule: rtnetlink.RoutingRule, flow: PacketFlow): boolean {
  const hasAddress = (prefix?: Prefix, address?: IpAddress) =>
    !prefix || (!!address && contains(prefix, address));
  const hasPort = (range: typeof rule.sourcePorts, port = 0) =>
    !range || (range.first <= port && port <= range.last);
  const isSelected =
    hasAddress(rule.from, flow.source) &&
    hasAddress(rule.to, flow.destination) &&
    hasPort(rule.sourcePorts, flow.sourcePort) &&
    hasPort(rule.destinationPorts, flow.destinationPort) &&
    (rule.ipProtocol === undefined || rule.ipProtocol === flow.protocol) &&
    (rule.iif === undefined || rule.iif === (flow.iif?.name ?? "lo")) &&
    (((rule.mark ?? 0) ^ (flow.mark ?? 0)) & (rule.mask ?? 0)) === 0 &&
    (rule.oif ?? rule.tos) === undefined;
  return rule.family === familyOf(flow.destination) && isSelected !== isInverted(rule);
}

function isInverted({ flags = 0 }: rtnetlink.RoutingRule): boolean {
  return (flags & FIB_RULE_INVERT) !== 0;
}

function candidatesOf(rule: rtnetlink.RoutingRule, routes: readonly rtnetlink.Route[]): readonly Candidate[] {
  if (isRejecting({ rule })) return [{ rule }];
  const found = routes.filter(
    ({ table, destination }) =>
      table === rule.table && lengthOf(destination) > (rule.suppressPrefixLength ?? -1),
  );
  return found[0]?.type === "throw" ? [] : found.map((route) => ({ rule, route }));
}

function isRejecting({ rule, route }: Candidate): boolean {
  return rejections.includes(route?.type ?? rule?.action);
}

function describe({ rule, route }: Candidate, links: readonly rtnetlink.Link[]): PacketRoute {
  const selectedBy = rule && rule.priority !== mainRulePriority ? ruleText(rule) : undefined;
  if (route === undefined) return { kind: "reject", rule: selectedBy };
  const { destination, gateway, type, protocol } = route;
  const prefix = lengthOf(destination) === 0 ? "default" : destination;
  if (isRejecting({ route }))
    return compact({ kind: "reject", text: `${type} ${prefix}`, rule: selectedBy } as const);
  const link = links.find(({ index }) => index === route.link)?.name;
  // VPNs replace the default route with two /1 routes.
  const kind =
    lengthOf(destination) <= 1 ? "default" : protocol === rtnetlink.RTPROT_KERNEL ? "subnet" : "static";
  const text = `${prefix} ${optionsText({ via: gateway, dev: link })}`;
  return compact({ kind, text, rule: selectedBy, link, gateway } as const);
}

/** Formats a rule like `ip rule`. */
function ruleText(rule: rtnetlink.RoutingRule): string {
  const { priority, from = "all", to, mark, iif, ipProtocol: ipproto, action, table } = rule;
  const [sport, dport] = [rule.sourcePorts, rule.destinationPorts].map(
    (range) => range && [...new Set([range.first, range.last])].join("-"),
  );
  const selector = optionsText({
    from,
    to,
    fwmark: mark && `0x${mark.toString(16)}`,
    iif,
    ipproto,
    sport,
    dport,
  });
  return `${priority}: ${isInverted(rule) ? "not " : ""}${selector} ${action === "lookup" ? `lookup ${table}` : action}`;
}

/** Formats options as iproute2 does, omitting those that are unset or zero. */
export function optionsText(options: Readonly<Record<string, string | number | undefined>>): string {
  return Object.entries(options)
    .filter(([, value]) => value)
    .flat()
    .join(" ");
}
