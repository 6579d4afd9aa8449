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

/** Explains why a packet got no further than `last`. `forward` is the path from source to target. */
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
      advice: `Raise the net.netfilter.nf_conntrack_max sysctl on ${ns.node.name}. Run \`conntrack -L\` to see what is filling the table.`,
    };
  if (layer === "tunnel" && ns.counters.includes("no IPsec state")) return missingIpsec(ctx, last);
  if (!ns.usesLegacyIptables) return undefined;
  const binary = last.destination.includes(":") ? "ip6tables-legacy" : "iptables-legacy";
  return {
    cause: "legacy-firewall",
    verdict: `${capitalized(packetText(last))} was lost in the ${hook} hook on ${ns.name}. No nftables rule dropped it, but ${binary} is also in use.`,
    advice: `weft cannot read legacy rules. Check the ${hook.toUpperCase()} chains in the output of \`${binary}-save\`.`,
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
      verdict: `Reverse path filtering (rp_filter) on ${ns.name} drops ${packetText(last)}: it arrived on ${link?.name}, but ${back ? `the route to ${source} is via ${back.link}` : `there is no route to ${source}`}.`,
      advice: `On ${ns.name}, add a route to ${source} via ${link?.name}, or set the rp_filter sysctl to 2.`,
    };
  if (onward?.isLocal === true) return undefined;
  if (ns.endpoints.some(({ addresses }) => addresses.includes(destination)))
    return missingAddress(ns, destination);
  if (link?.forwards === false)
    return {
      cause: "forwarding-off",
      verdict: `${destination} is not a local address on ${ns.name}, and ${ns.name} has IP forwarding disabled on ${link.name}.`,
      ...(ns.container === ""
        ? { advice: `Enable the forwarding sysctl. ${repairAdvice(ns).advice}`, repairNode: ns.node.id }
        : { advice: "Check why the packet was routed to this container." }),
    };
  if (onward === undefined) return noRoute(ctx, last, destination);
  const out = linkOf(ns, onward.link);
  if (!ctx.isLarge || out === undefined || out.mtu >= length) return undefined;
  return {
    cause: "mtu",
    verdict: `${out.name} on ${ns.name} has an MTU of ${out.mtu}, but ${packetText(last)} is ${length} bytes. Small packets get through.`,
    advice:
      "Allow ICMP path MTU errors to reach the sender, or lower the MTU of the sender's network to match.",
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
      verdict: `Interface ${down.name} in ${ns.name} is down.`,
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
          ? `Confirm with \`ip route get ${address}\` in ${ns.name}. Internal networks have no default route. To list missing routes, run \`weft drift\` on ${ns.node.name}.`
          : `None of its networks (${networks.join(", ")}) has IPv${address.includes(":") ? "6. Create one with --ipv6" : "4"}.`;
  return {
    cause: "no-route",
    verdict: `${ns.name} has no route to ${address}${name === address ? "" : ` (${name})`}.`,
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
        ? `Tunnel ${tunnel.name} for network ${tunnel.network} on ${ns.name} is down.`
        : `${ns.name} has no tunnel with VNI ${vni}.`,
      ...repairAdvice(ns),
    };
  const bridge = linkOf(ns, tunnel.bridge);
  if (bridge?.isUp !== true)
    return {
      cause: bridge ? "link-down" : "tunnel-down",
      verdict: bridge
        ? `Interface ${bridge.name} on ${ns.name} (the bridge for network ${tunnel.network}) is down.`
        : `Tunnel ${tunnel.name} for network ${tunnel.network} on ${ns.name} is not attached to a bridge.`,
      ...repairAdvice(ns),
    };
  if (tunnel.qdisc !== undefined)
    return {
      cause: "qdisc",
      verdict: `The ${tunnel.qdisc.kind} qdisc on tunnel ${tunnel.name} on ${ns.name} dropped ${tunnel.qdisc.packets} packets, and ${packetText({ ...last, layer: "inner" })} was lost there.`,
      advice: `Inspect the qdisc with \`tc -s qdisc show dev ${tunnel.name}\`. Remove it or its filters.`,
    };
  return badChecksum(last);
}

export function badChecksum(last: PathStep): TraceFailure | undefined {
  if (!last.ns.counters.includes("checksum")) return undefined;
  return {
    cause: "underlay",
    verdict: `${capitalized(packetText(last))} reached ${last.ns.name}, but the kernel reports checksum errors.`,
    advice:
      "Some virtual NICs compute bad checksums. Try `ethtool -K LINK tx-checksum-ip-generic off` on the sending host.",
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
    verdict: `The tunnel on ${outer.ns.name} sends traffic for ${owner.name} to ${nameAt(ctx, outer.ns, outer.destination)}, but the container is on ${owner.node}.`,
    ...repairAdvice(outer.ns),
  };
}

/** Probes are matched by source port, so the trace loses a probe once NAT rewrites that port. */
function lostTag(steps: readonly PathStep[]): TraceFailure | undefined {
  const [first, last] = [steps.at(0), steps.findLast(({ layer }) => layer === "inner")];
  if (last?.direction !== "there" || last.sourcePort === first?.sourcePort) return undefined;
  return {
    cause: "not-seen",
    verdict: `NAT on ${last.ns.name} changed the probe's source port, so it could not be traced further.`,
    advice: `Continue with \`weft trace ${last.ns.name} ${last.destination}:${last.destinationPort}\`.`,
    detail: "after NAT",
  };
}

function unexplained({ isLarge, namespaces }: TraceContext, last: PathStep): TraceFailure {
  const untraced = namespaces.find(({ failure, node }) => failure !== undefined && node === last.ns.node);
  const also = untraced
    ? ` Tracing failed on ${untraced.name}: ${untraced.failure}.`
    : isLarge
      ? " Small packets get through."
      : "";
  return {
    cause: "not-seen",
    verdict: `${capitalized(packetText(last))} was last seen ${last.ns.container === "" ? "on" : "in"} ${last.ns.name}, ${positionText(last)}. No nftables rule dropped it.${also}`,
    advice:
      "Run `weft trace -v` to list the matched rules. Check for eBPF programs, tc filters and ebtables rules at that point.",
  };
}

/** Describes where a packet was last seen, such as "in the forward hook". */
export function positionText({ level, hook, edge, out, ...step }: PathStep): string {
  if (hook === "postrouting" && edge === "end" && !step.isBridged)
    return `after leaving via ${out ?? "a deleted interface"}`;
  if (level === "bridge" || step.isBridged) return "in the bridge";
  return `${edge === "start" ? "in" : "after"} the ${hook} hook`;
}
