import { dropAfter, explainDrop, missingIpsec } from "./drops.ts";
import { explainLoss, missingAddress } from "./lost-frame.ts";
import { isExit } from "./path.ts";
import {
  capitalized,
  linkOf,
  nameAt,
  type PathStep,
  packetText,
  repairAdvice,
  routeOf,
  type TraceContext,
  type TraceFailure,
} from "./trace-context.ts";

/** Explains why `steps` ends at `last` without reaching its destination. `forward` is the forward path. */
export function explainStop(
  ctx: TraceContext,
  forward: readonly PathStep[],
  steps: readonly PathStep[],
  last: PathStep,
): TraceFailure {
  const rule = dropAfter(last);
  if (rule !== undefined) return explainDrop(ctx, forward, last, rule);
  return wrongVtep(ctx, steps) ?? explain(ctx, steps, last) ?? unexplained(ctx, last);
}

function explain(ctx: TraceContext, steps: readonly PathStep[], last: PathStep): TraceFailure | undefined {
  if (last.edge === "start" && last.level === "ip") return withinHook(ctx, last);
  const unbridged = steps.filter(({ isBridged }) => !isBridged);
  const step = unbridged.at(-1) ?? last;
  if (step.level === "bridge" ? step.hook === "input" : step.hook === "prerouting")
    return notRouted(ctx, step);
  if (step.layer === "tunnel" && step.hook === "input") return notDecapsulated(step);
  if (step.level !== "bridge" && !isExit(step)) return undefined;
  return lostTag(steps) ?? explainLoss(ctx, unbridged);
}

/** Explains a packet that vanished inside a hook without being dropped by an nftables rule. */
function withinHook(ctx: TraceContext, last: PathStep): TraceFailure | undefined {
  const { ns, hook, layer } = last;
  if (ns.isConntrackFull && (hook === "prerouting" || hook === "output"))
    return {
      cause: "conntrack-full",
      verdict: `The conntrack table of ${ns.name} is full, so the kernel drops new connections.`,
      advice: `Raise the sysctl net.netfilter.nf_conntrack_max on ${ns.node.name}. \`conntrack -L\` shows who fills the table.`,
    };
  if (layer === "tunnel" && ns.counters.includes("no IPsec state")) return missingIpsec(ctx, last);
  if (!ns.usesLegacyIptables) return undefined;
  const binary = last.destination.includes(":") ? "ip6tables-legacy" : "iptables-legacy";
  return {
    cause: "legacy-firewall",
    verdict: `${capitalized(packetText(last))} ends in the hook ${hook} of ${ns.name}. No rule of nftables has dropped it, and ${binary} has tables there.`,
    advice: `weft cannot read these. Look at the chains ${hook.toUpperCase()} in \`${binary}-save\`.`,
  };
}

/** Explains a packet that was received but neither delivered locally nor forwarded. */
function notRouted(ctx: TraceContext, last: PathStep): TraceFailure | undefined {
  const { ns, source, destination, length } = last;
  const link = linkOf(ns, last.level === "bridge" ? linkOf(ns, last.in)?.bridge : last.in);
  const [onward, back] = [routeOf(ns, destination), routeOf(ns, source)];
  if (ns.counters.includes("reverse path") && back?.link !== link?.name)
    return {
      cause: "reverse-path",
      verdict: `${ns.name} drops ${packetText(last)} by rp_filter: it has come by ${link?.name}, and ${back ? `the route to ${source} leads by ${back.link}` : `no route leads to ${source}`}.`,
      advice: `Give ${ns.name} a route to ${source} by ${link?.name}, or set its sysctl rp_filter to 2.`,
    };
  if (onward?.isLocal === true) return undefined;
  if (ns.endpoints.some(({ addresses }) => addresses.includes(destination)))
    return missingAddress(ns, destination);
  if (link?.forwards === false)
    return {
      cause: "forwarding-off",
      verdict: `${destination} is no address of ${ns.name}, and ${ns.name} does not forward what comes by ${link.name}.`,
      ...(ns.container === ""
        ? { advice: `Turn the sysctl forwarding on. ${repairAdvice(ns).advice}`, repairNode: ns.node.id }
        : { advice: "See why the packet was sent to this container." }),
    };
  if (onward === undefined) return noRoute(ctx, last, destination);
  const out = linkOf(ns, onward.link);
  if (!ctx.isLarge || out === undefined || out.mtu >= length) return undefined;
  return {
    cause: "mtu",
    verdict: `${out.name} on ${ns.name} has an MTU of ${out.mtu}, and ${packetText(last)} has ${length} bytes. Small packets pass.`,
    advice: "Let the ICMP errors about this reach the sender, or give its network this MTU.",
  };
}

/** Reports a missing route, or the down link that causes it. */
export function noRoute(
  ctx: TraceContext,
  { ns }: Pick<PathStep, "ns">,
  address: PathStep["destination"],
): TraceFailure {
  const down = ns.links.find(
    ({ isUp, mac }) => !isUp && ns.endpoints.some((endpoint) => endpoint.mac === mac),
  );
  if (down !== undefined)
    return {
      cause: "link-down",
      verdict: `The link ${down.name} in ${ns.name} is down.`,
      ...repairAdvice(ns),
    };
  const name = nameAt(ctx, ns, address);
  const networks = ns.endpoints.map(({ network }) => network);
  const hasFamily = ns.endpoints.some(({ addresses }) =>
    addresses.some((one) => one.includes(":") === address.includes(":")),
  );
  const advice =
    ns.container === ""
      ? `Add a route on ${ns.name}.`
      : networks.length === 0
        ? `Connect ${ns.name} to a network.`
        : hasFamily
          ? `\`ip route get ${address}\` in ${ns.name} shows this. An internal network has no way out, and \`weft drift\` on ${ns.node.name} lists routes that are missing.`
          : `None of its networks (${networks.join(", ")}) has IPv${address.includes(":") ? "6: create one with --ipv6" : "4"}.`;
  return {
    cause: "no-route",
    verdict: `${ns.name} has no route to ${address}${name === address ? "" : `, which is ${name}`}.`,
    advice,
  };
}

function notDecapsulated(last: PathStep): TraceFailure | undefined {
  const { ns, vni } = last;
  const tunnel = ns.links.find((link) => link.vni === vni);
  if (tunnel?.isUp !== true)
    return {
      cause: "tunnel-down",
      verdict: tunnel
        ? `The tunnel ${tunnel.name} of network ${tunnel.network} on ${ns.name} is down.`
        : `${ns.name} has no tunnel with the VNI ${vni}.`,
      ...repairAdvice(ns),
    };
  const bridge = linkOf(ns, tunnel.bridge);
  if (bridge?.isUp !== true)
    return {
      cause: bridge ? "link-down" : "tunnel-down",
      verdict: bridge
        ? `The link ${bridge.name} on ${ns.name}, the bridge of network ${tunnel.network}, is down.`
        : `The tunnel ${tunnel.name} of network ${tunnel.network} on ${ns.name} is no port of a bridge.`,
      ...repairAdvice(ns),
    };
  if (tunnel.qdisc !== undefined)
    return {
      cause: "qdisc",
      verdict: `The qdisc ${tunnel.qdisc.kind} of the tunnel ${tunnel.name} on ${ns.name} has dropped ${tunnel.qdisc.packets} packets while ${packetText({ ...last, layer: "inner" })} got lost there.`,
      advice: `\`tc -s qdisc show dev ${tunnel.name}\` shows it. Remove it or its filters.`,
    };
  return badChecksum(last);
}

export function badChecksum(last: PathStep): TraceFailure | undefined {
  if (!last.ns.counters.includes("checksum")) return undefined;
  return {
    cause: "underlay",
    verdict: `${capitalized(packetText(last))} reaches ${last.ns.name}, and the kernel there counts wrong checksums.`,
    advice:
      "Some virtual network cards write them: try `ethtool -K LINK tx-checksum-ip-generic off` on the sender's host.",
  };
}

/** Detects a frame that was tunneled to the wrong node. */
function wrongVtep(ctx: TraceContext, steps: readonly PathStep[]): TraceFailure | undefined {
  const outer = steps.findLast(
    ({ layer, hook, edge }) => layer === "tunnel" && hook === "output" && edge === "start",
  );
  const frame = outer && steps.slice(0, steps.indexOf(outer)).findLast(({ mac }) => mac !== undefined);
  const owner = frame?.ns.node.owners.find(({ mac }) => mac === frame.mac);
  if (outer === undefined || owner?.vtep === undefined || owner.vtep === outer.destination) return undefined;
  return {
    cause: "missing-entry",
    verdict: `The tunnel of ${outer.ns.name} leads ${owner.name} to ${nameAt(ctx, outer.ns, outer.destination)}, but it is on ${owner.node}.`,
    ...repairAdvice(outer.ns),
  };
}

/** Probes are matched by source port, so the trace loses a probe once NAT rewrites that port. */
function lostTag(steps: readonly PathStep[]): TraceFailure | undefined {
  const [first, last] = [steps.at(0), steps.findLast(({ layer }) => layer === "inner")];
  if (last?.direction !== "there" || last.sourcePort === first?.sourcePort) return undefined;
  return {
    cause: "not-seen",
    verdict: `NAT on ${last.ns.name} has changed the probe's port, so its further way was not seen.`,
    advice: `Go on with \`weft trace ${last.ns.name} ${last.destination}:${last.destinationPort}\`.`,
    detail: "after NAT",
  };
}

function unexplained({ isLarge, namespaces }: TraceContext, last: PathStep): TraceFailure {
  const untraced = namespaces.find(({ failure, node }) => failure !== undefined && node === last.ns.node);
  const also = untraced
    ? ` ${untraced.name} could not be watched: ${untraced.failure}.`
    : isLarge
      ? " Small packets pass."
      : "";
  return {
    cause: "not-seen",
    verdict: `${capitalized(packetText(last))} was last seen ${last.ns.container === "" ? "on" : "in"} ${last.ns.name}, ${positionText(last)}. No rule of nftables has dropped it.${also}`,
    advice:
      "`weft trace -v` lists the rules that it has met. Look there for eBPF programs, filters of tc, and ebtables.",
  };
}

/** Describes a step's position within its namespace. */
export function positionText({ level, hook, edge, out, ...step }: PathStep): string {
  if (hook === "postrouting" && edge === "end" && !step.isBridged)
    return `after it has left by ${out ?? "a link that is gone now"}`;
  if (level === "bridge" || step.isBridged) return "in the bridge";
  return `${edge === "start" ? "in" : "after"} the hook ${hook}`;
}
