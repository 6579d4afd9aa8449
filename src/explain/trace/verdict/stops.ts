import { dropAfter, missingIpsec, whyDropped } from "./drops.ts";
import { missingAddress, whyLost } from "./lost-frame.ts";
import { isExit } from "./path.ts";
import {
  capitalized,
  type Failure,
  linkOf,
  nameAt,
  packetText,
  repairOn,
  routeOf,
  type Scene,
  type Step,
} from "./scene.ts";

/** Explains why `steps` ends at `last` without reaching its destination. `there` is the forward path. */
export function whyStopped(
  scene: Scene,
  there: readonly Step[],
  steps: readonly Step[],
  last: Step,
): Failure {
  const rule = dropAfter(last);
  if (rule !== undefined) return whyDropped(scene, there, last, rule);
  return misledTunnel(scene, steps) ?? explain(scene, steps, last) ?? unexplained(scene, last);
}

function explain(scene: Scene, steps: readonly Step[], last: Step): Failure | undefined {
  if (last.edge === "start" && last.level === "ip") return withinHook(scene, last);
  const unbridged = steps.filter(({ isBridged }) => !isBridged);
  const step = unbridged.at(-1) ?? last;
  if (step.level === "bridge" ? step.hook === "input" : step.hook === "prerouting")
    return notRouted(scene, step);
  if (step.layer === "tunnel" && step.hook === "input") return notDecapsulated(step);
  if (step.level !== "bridge" && !isExit(step)) return undefined;
  return lostTag(steps) ?? whyLost(scene, unbridged);
}

/** Explains a packet that vanished inside a hook without being dropped by an nftables rule. */
function withinHook(scene: Scene, last: Step): Failure | undefined {
  const { place, hook, layer } = last;
  if (place.isConntrackFull && (hook === "prerouting" || hook === "output"))
    return {
      cause: "conntrack-full",
      verdict: `The conntrack table of ${place.name} is full, so the kernel drops new connections.`,
      advice: `Raise the sysctl net.netfilter.nf_conntrack_max on ${place.node.name}. \`conntrack -L\` shows who fills the table.`,
    };
  if (layer === "tunnel" && place.counters.includes("no IPsec state")) return missingIpsec(scene, last);
  if (!place.usesLegacyIptables) return undefined;
  const program = last.destination.includes(":") ? "ip6tables-legacy" : "iptables-legacy";
  return {
    cause: "legacy-firewall",
    verdict: `${capitalized(packetText(last))} ends in the hook ${hook} of ${place.name}. No rule of nftables has dropped it, and ${program} has tables there.`,
    advice: `weft cannot read these. Look at the chains ${hook.toUpperCase()} in \`${program}-save\`.`,
  };
}

/** Explains a packet that was received but neither delivered locally nor forwarded. */
function notRouted(scene: Scene, last: Step): Failure | undefined {
  const { place, source, destination, length } = last;
  const link = linkOf(place, last.level === "bridge" ? linkOf(place, last.in)?.bridge : last.in);
  const [onward, back] = [routeOf(place, destination), routeOf(place, source)];
  if (place.counters.includes("reverse path") && back?.link !== link?.name)
    return {
      cause: "reverse-path",
      verdict: `${place.name} drops ${packetText(last)} by rp_filter: it has come by ${link?.name}, and ${back ? `the route to ${source} leads by ${back.link}` : `no route leads to ${source}`}.`,
      advice: `Give ${place.name} a route to ${source} by ${link?.name}, or set its sysctl rp_filter to 2.`,
    };
  if (onward?.isLocal === true) return undefined;
  if (place.endpoints.some(({ addresses }) => addresses.includes(destination)))
    return missingAddress(place, destination);
  if (link?.forwards === false)
    return {
      cause: "forwarding-off",
      verdict: `${destination} is no address of ${place.name}, and ${place.name} does not forward what comes by ${link.name}.`,
      ...(place.container === ""
        ? { advice: `Turn the sysctl forwarding on. ${repairOn(place).advice}`, repairNode: place.node.id }
        : { advice: "See why the packet was sent to this container." }),
    };
  if (onward === undefined) return noRoute(scene, last, destination);
  const out = linkOf(place, onward.link);
  if (!scene.isLarge || out === undefined || out.mtu >= length) return undefined;
  return {
    cause: "mtu",
    verdict: `${out.name} on ${place.name} has an MTU of ${out.mtu}, and ${packetText(last)} has ${length} bytes. Small packets pass.`,
    advice: "Let the ICMP errors about this reach the sender, or give its network this MTU.",
  };
}

/** Reports a missing route, or the down link that causes it. */
export function noRoute(scene: Scene, { place }: Pick<Step, "place">, address: Step["destination"]): Failure {
  const down = place.links.find(
    ({ isUp, mac }) => !isUp && place.endpoints.some((endpoint) => endpoint.mac === mac),
  );
  if (down !== undefined)
    return {
      cause: "link-down",
      verdict: `The link ${down.name} in ${place.name} is down.`,
      ...repairOn(place),
    };
  const name = nameAt(scene, place, address);
  const networks = place.endpoints.map(({ network }) => network);
  const hasFamily = place.endpoints.some(({ addresses }) =>
    addresses.some((one) => one.includes(":") === address.includes(":")),
  );
  const advice =
    place.container === ""
      ? `Add a route on ${place.name}.`
      : networks.length === 0
        ? `Connect ${place.name} to a network.`
        : hasFamily
          ? `\`ip route get ${address}\` in ${place.name} shows this. An internal network has no way out, and \`weft drift\` on ${place.node.name} lists routes that are missing.`
          : `None of its networks (${networks.join(", ")}) has IPv${address.includes(":") ? "6: create one with --ipv6" : "4"}.`;
  return {
    cause: "no-route",
    verdict: `${place.name} has no route to ${address}${name === address ? "" : `, which is ${name}`}.`,
    advice,
  };
}

function notDecapsulated(last: Step): Failure | undefined {
  const { place, vni } = last;
  const tunnel = place.links.find((link) => link.vni === vni);
  if (tunnel?.isUp !== true)
    return {
      cause: "tunnel-down",
      verdict: tunnel
        ? `The tunnel ${tunnel.name} of network ${tunnel.network} on ${place.name} is down.`
        : `${place.name} has no tunnel with the VNI ${vni}.`,
      ...repairOn(place),
    };
  const bridge = linkOf(place, tunnel.bridge);
  if (bridge?.isUp !== true)
    return {
      cause: bridge ? "link-down" : "tunnel-down",
      verdict: bridge
        ? `The link ${bridge.name} on ${place.name}, the bridge of network ${tunnel.network}, is down.`
        : `The tunnel ${tunnel.name} of network ${tunnel.network} on ${place.name} is no port of a bridge.`,
      ...repairOn(place),
    };
  if (tunnel.qdisc !== undefined)
    return {
      cause: "qdisc",
      verdict: `The qdisc ${tunnel.qdisc.kind} of the tunnel ${tunnel.name} on ${place.name} has dropped ${tunnel.qdisc.packets} packets while ${packetText({ ...last, layer: "inner" })} got lost there.`,
      advice: `\`tc -s qdisc show dev ${tunnel.name}\` shows it. Remove it or its filters.`,
    };
  return wrongChecksum(last);
}

export function wrongChecksum(last: Step): Failure | undefined {
  if (!last.place.counters.includes("checksum")) return undefined;
  return {
    cause: "underlay",
    verdict: `${capitalized(packetText(last))} reaches ${last.place.name}, and the kernel there counts wrong checksums.`,
    advice:
      "Some virtual network cards write them: try `ethtool -K LINK tx-checksum-ip-generic off` on the sender's host.",
  };
}

/** Detects a frame that was tunneled to the wrong node. */
function misledTunnel(scene: Scene, steps: readonly Step[]): Failure | undefined {
  const outer = steps.findLast(
    ({ layer, hook, edge }) => layer === "tunnel" && hook === "output" && edge === "start",
  );
  const frame = outer && steps.slice(0, steps.indexOf(outer)).findLast(({ mac }) => mac !== undefined);
  const owner = frame?.place.node.owners.find(({ mac }) => mac === frame.mac);
  if (outer === undefined || owner?.vtep === undefined || owner.vtep === outer.destination) return undefined;
  return {
    cause: "missing-entry",
    verdict: `The tunnel of ${outer.place.name} leads ${owner.name} to ${nameAt(scene, outer.place, outer.destination)}, but it is on ${owner.node}.`,
    ...repairOn(outer.place),
  };
}

/** Probes are matched by source port, so the trace loses a probe once NAT rewrites that port. */
function lostTag(steps: readonly Step[]): Failure | undefined {
  const [first, last] = [steps.at(0), steps.findLast(({ layer }) => layer === "inner")];
  if (last?.way !== "there" || last.sourcePort === first?.sourcePort) return undefined;
  return {
    cause: "not-seen",
    verdict: `NAT on ${last.place.name} has changed the probe's port, so its further way was not seen.`,
    advice: `Go on with \`weft trace ${last.place.name} ${last.destination}:${last.destinationPort}\`.`,
    detail: "after NAT",
  };
}

function unexplained({ isLarge, places }: Scene, last: Step): Failure {
  const blind = places.find(({ failure, node }) => failure !== undefined && node === last.place.node);
  const also = blind
    ? ` ${blind.name} could not be watched: ${blind.failure}.`
    : isLarge
      ? " Small packets pass."
      : "";
  return {
    cause: "not-seen",
    verdict: `${capitalized(packetText(last))} was last seen ${last.place.container === "" ? "on" : "in"} ${last.place.name}, ${positionText(last)}. No rule of nftables has dropped it.${also}`,
    advice:
      "`weft trace -v` lists the rules that it has met. Look there for eBPF programs, filters of tc, and ebtables.",
  };
}

/** Describes a step's position within its namespace. */
export function positionText({ level, hook, edge, out, ...step }: Step): string {
  if (hook === "postrouting" && edge === "end" && !step.isBridged)
    return `after it has left by ${out ?? "a link that is gone now"}`;
  if (level === "bridge" || step.isBridged) return "in the bridge";
  return `${edge === "start" ? "in" : "after"} the hook ${hook}`;
}
