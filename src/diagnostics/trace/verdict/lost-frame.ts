// Diagnoses packets lost between two netfilter hooks, such as on a link, bridge or tunnel.

import { capitalized, type IpAddress } from "../../../core/index.ts";
import type { PacketRoute, TraceLink } from "../protocol/evidence.ts";
import { closedNetwork, dropAfter, firewallDrop } from "./drops.ts";
import {
  filtered,
  handlingText,
  lastSeenText,
  linkText,
  lookupOf,
  networkAt,
  opaquePrograms,
  type PathLink,
  placeText,
  routeText,
  unknownCause,
  wrongRoute,
} from "./findings.ts";
import { isExit } from "./path.ts";
import {
  type Frame,
  hostOf,
  linkOf,
  type NetnsView,
  nameAt,
  netnsWith,
  ownerOf,
  type PathStep,
  packetText,
  routeOf,
  type TraceContext,
  type TraceFailure,
} from "./trace-context.ts";
import { beyondHost } from "./wire.ts";

/** Explains why a packet vanished on a link or bridge after its last step. Undefined if unknown. */
export function explainLoss(ctx: TraceContext, steps: readonly PathStep[]): TraceFailure | undefined {
  const last = steps.at(-1);
  if (last === undefined) return undefined;
  const sender =
    steps.findLast((one) => one.level === "ip" && one.layer === last.layer && isExit(one)) ?? last;
  const isRedirected = sender.destination !== last.destination; // by br_netfilter
  const route = lookupOf(ctx, sender).route ?? routeOf(sender.ns, sender.destination);
  const nextHop = (isRedirected ? undefined : route?.gateway) ?? last.destination;
  const neighbor = sender.ns.neighbors.find(
    ({ address, link }) => address === nextHop && link === sender.out,
  );
  const owner =
    last.ns.node.owners.find(({ mac }) => mac !== undefined && mac === last.mac) ?? ownerOf(last.ns, nextHop);
  const frame: Frame = {
    ...{ last, sender, nextHop },
    receiver: netnsWith(ctx, last.ns, nextHop),
    remote: owner?.vtep === undefined ? undefined : owner,
    isUnresolved: last === sender && neighbor !== undefined && neighbor.mac === undefined,
  };
  const links = linksAhead(frame);
  return (
    untranslatedVip(frame) ??
    inactiveLink(links) ??
    (isRedirected ? undefined : staleMac(frame, neighbor?.mac)) ??
    undiscovered(frame) ??
    isolatedPorts(links, frame) ??
    tooLarge(ctx, frame, links) ??
    filtered(last, links) ??
    busyQdisc(frame, links) ??
    (frame.isUnresolved ? unresolved(ctx, frame, links) : beyondHost(ctx, frame)) ??
    lostOnLinks(ctx, frame, links)
  );
}

function lostOnLinks(
  ctx: TraceContext,
  { last, sender }: Frame,
  links: readonly PathLink[],
): TraceFailure | undefined {
  const end = links.at(-1);
  if (end === undefined || last.ns.node.namespaces.some(({ failure }) => failure !== undefined))
    return undefined;
  const next = end.link.name === last.out && end.ns === last.ns ? "the other side" : linkText(end);
  const gap = `${lastSeenText(last)}, and did not appear on ${next}.`;
  return unknownCause(ctx, last, last === sender ? gap : gap + handlingText(ctx, sender), links);
}

/** Returns the links between the last trace event and where the next one was expected. */
function linksAhead({ last, receiver, remote, nextHop, isUnresolved }: Frame): readonly PathLink[] {
  const { ns } = last;
  const host = hostOf(ns);
  const hop = (at: NetnsView | undefined, link: TraceLink | undefined) =>
    at && link ? [{ ns: at, link }] : [];
  const own = last.level === "ip" ? linkOf(ns, last.out) : undefined;
  const port = last.level === "ip" ? linkOf(host, own?.hostEnd) : linkOf(ns, last.in ?? last.out);
  const bridge = linkOf(host, port?.bridge);
  const toBridge = [...hop(ns, own), ...(last.level === "ip" ? hop(host, port) : []), ...hop(host, bridge)];
  if (own?.hostEnd !== undefined && !isUnresolved) return toBridge;

  const network = (bridge ?? own)?.network;
  if (remote !== undefined || (receiver !== undefined && receiver.node !== ns.node && network !== undefined))
    return [
      ...toBridge,
      ...hop(
        host,
        host?.links.find((link) => link.vni !== undefined && link.network === network),
      ),
    ];
  const iface = receiver && interfaceOf(receiver, nextHop);
  return [
    ...toBridge,
    ...hop(receiver && hostOf(receiver), linkOf(receiver && hostOf(receiver), iface?.hostEnd)),
    ...hop(receiver, iface),
  ];
}

/** Returns the interface that has `address`, or is supposed to. */
function interfaceOf({ links, endpoints }: NetnsView, address: IpAddress): TraceLink | undefined {
  const { mac } = endpoints.find(({ addresses }) => addresses.includes(address)) ?? {};
  return (
    links.find(({ addresses }) => addresses.includes(address)) ??
    links.find((link) => mac !== undefined && link.mac === mac)
  );
}

function untranslatedVip({ sender: { ns, destination } }: Frame): TraceFailure | undefined {
  const owner = ownerOf(ns, destination);
  if (owner?.kind !== "service") return undefined;
  return {
    cause: "no-shared-network",
    verdict: `${destination} is a VIP of service ${owner.name} and is reachable only from containers on the same network.`,
    advice: "Trace from a container on that network, or publish the service's port.",
    suspects: ns.container === "" ? undefined : ["rules"],
  };
}

function inactiveLink(links: readonly PathLink[]): TraceFailure | undefined {
  const failure = (hop: PathLink, state: string, advice: string): TraceFailure => ({
    cause: "other",
    verdict: `Interface ${linkText(hop)} ${state}.`,
    advice,
    suspects: ["links"],
  });
  const unplugged = links.find(({ link }) => !link.hasCarrier && link.network === undefined);
  if (unplugged !== undefined)
    return failure(unplugged, "has no carrier", "Check that both ends of the link are up.");
  const blocked = links.find(({ link }) => link.isBlocked);
  if (blocked === undefined) return undefined;
  return failure(
    blocked,
    "is a bridge port that is not in the forwarding state",
    `Run \`bridge link show dev ${blocked.link.name}\` to see its spanning tree (STP) state.`,
  );
}

function staleMac(
  { sender, nextHop, receiver, remote }: Frame,
  known: string | undefined,
): TraceFailure | undefined {
  const real =
    (receiver && interfaceOf(receiver, nextHop)?.mac) ??
    (remote?.address === nextHop ? remote.mac : undefined);
  if (known === undefined || real === undefined || known === real) return undefined;
  const { ns, out } = sender;
  return {
    cause: "other",
    verdict: `${ns.name} sends traffic for ${nextHop} to MAC address ${known}, but ${receiver?.name ?? remote?.name} is at ${real}.`,
    advice: `Run \`ip neighbor delete ${nextHop} dev ${out}\` ${placeText(ns)}. If the entry comes back, another device is using the same IP address.`,
    isMisdelivered: true,
  };
}

/** Overlays don't learn MAC addresses, so a node can reach only the endpoints that gossip told it about. */
function undiscovered({ last, remote, receiver, isUnresolved }: Frame): TraceFailure | undefined {
  const { node } = last.ns;
  if (last.layer !== "inner" || (last.level === "ip" && !isUnresolved) || remote !== undefined)
    return undefined;
  if (receiver === undefined || receiver.node === node || receiver.container === "") return undefined;
  return {
    cause: "no-route",
    verdict: `${receiver.name} is running on ${receiver.node.name}, but ${node.name} has not discovered it.`,
    advice:
      "Run `weft status` to check gossip between the two nodes, and `weft network inspect -v` to see what each has discovered.",
  };
}

function isolatedPorts(links: readonly PathLink[], { last }: Frame): TraceFailure | undefined {
  const ports = [
    ...links.map(({ link }) => link),
    linkOf(last.ns, last.level === "bridge" ? last.in : undefined),
  ];
  const [one, other] = ports.filter((link) => link?.isIsolated);
  if (one === undefined || other === undefined) return undefined;
  return { ...closedNetwork(linkOf(hostOf(last.ns), one.bridge)?.network), suspects: ["links"] };
}

function tooLarge(
  { isLarge }: TraceContext,
  { last }: Frame,
  links: readonly PathLink[],
): TraceFailure | undefined {
  // Skip the sender's link, where the packet would be fragmented. Blame a port rather than its bridge,
  // because a bridge inherits the lowest MTU of its ports.
  const bottleneck = links
    .filter(({ ns, link }) => link.mtu < last.length && !(ns === last.ns && last.level === "ip"))
    .toSorted((a, b) => Number(a.link.bridge === undefined) - Number(b.link.bridge === undefined))
    .at(0);
  if (!isLarge || bottleneck === undefined) return undefined;
  return {
    cause: "mtu",
    verdict: `Interface ${linkText(bottleneck)} has an MTU of ${bottleneck.link.mtu}, but ${packetText(last)} is ${last.length} bytes. Small packets get through.`,
    advice: `Use the same MTU on all interfaces in the network. To raise this one, run \`ip link set ${bottleneck.link.name} mtu BYTES\` ${placeText(bottleneck.ns)}.`,
  };
}

/** The most packets a trace sends. If a qdisc dropped more, it may just be busy with other traffic. */
const maxProbePackets = 20;

function busyQdisc({ last, isUnresolved }: Frame, links: readonly PathLink[]): TraceFailure | undefined {
  const busy = links.find(({ link }) => link.qdisc !== undefined);
  if (busy?.link.qdisc === undefined) return undefined;
  const { kind, packets } = busy.link.qdisc;
  if (packets > maxProbePackets)
    return {
      cause: "not-seen",
      verdict: `${capitalized(packetText(last))} was not seen past ${linkText(busy)}, where the ${kind} qdisc dropped or delayed ${packets} packets in total during the trace.`,
      advice: `Inspect the qdisc with \`tc -s qdisc show dev ${busy.link.name}\`.`,
    };
  return {
    cause: "other",
    verdict: `The ${kind} qdisc on ${linkText(busy)} dropped or delayed ${packets} packets, and ${isUnresolved ? "the ARP or neighbor discovery request" : packetText(last)} was lost there.`,
    advice: `Inspect the qdisc with \`tc -s qdisc show dev ${busy.link.name}\`. Remove it or its filters, or raise its limits.`,
  };
}

function unresolved(ctx: TraceContext, frame: Frame, links: readonly PathLink[]): TraceFailure {
  const { sender, nextHop, receiver } = frame;
  const { ns } = sender;
  for (const other of [ns, hostOf(ns), receiver?.node === ns.node ? receiver : undefined])
    for (const sample of other?.traceEvents.filter(({ layer }) => layer === "neighbor") ?? []) {
      const rule = dropAfter(sample);
      const isRelated =
        sample.length === 0 ? !nextHop.includes(":") : [sender.source, nextHop].includes(sample.source);
      if (other && rule && isRelated && !rule.table.includes("weft-"))
        return firewallDrop(ctx, other, sample, rule);
    }
  const protocol = nextHop.includes(":") ? "neighbor discovery" : "ARP";
  const name = nameAt(ctx, ns, nextHop);
  if (name === nextHop) return unknownNeighbor(ctx, frame, protocol);
  const container = [ns, receiver].find((one) =>
    one?.endpoints.some(
      ({ isOnParent, addresses }) => isOnParent && addresses.includes(one === ns ? sender.source : nextHop),
    ),
  );
  if (container && receiver?.node === ns.node && [ns, receiver].some((one) => one.container === ""))
    return {
      cause: "no-shared-network",
      verdict: `${container.name} is on a macvlan or ipvlan network, where Linux blocks traffic between a container and its host.`,
      advice: `Connect ${container.name} to a bridge network too.`,
    };
  const isHost =
    receiver === undefined
      ? ownerOf(ns, nextHop)?.kind === "node"
      : receiver.container === "" && receiver.node !== ns.node;
  return isHost
    ? {
        cause: "underlay",
        verdict: `${name} is not responding to ${protocol} requests for ${nextHop} from ${ns.name}.`,
        advice: `Check that ${name} is up and that the network between the hosts is working.`,
        suspects: ["links"],
      }
    : {
        cause: "not-seen",
        verdict: [
          `${name} has address ${nextHop}, but ${ns.name} received no ${protocol} reply.`,
          ...opaquePrograms(links),
        ].join(" "),
        advice: "Ruled out: tc drop and redirect actions.",
        suspects: ["links"],
      };
}

/** Explains a next hop that doesn't respond and that weft doesn't know. The route to it may be at fault. */
function unknownNeighbor(ctx: TraceContext, { sender, nextHop }: Frame, protocol: string): TraceFailure {
  const { ns, out, destination } = sender;
  const silence = `${ns.name} received no ${protocol} reply on ${out}`;
  const { route, overridden } = lookupOf(ctx, sender);
  const network = networkAt(ns, out);
  const blame = (taken: PacketRoute, other: PacketRoute) => {
    const failure = wrongRoute(ctx, sender, taken, other);
    return { ...failure, verdict: `${failure.verdict} ${silence} from ${nextHop}.` };
  };
  const isForeignBridge = network === undefined && linkOf(ns, out)?.isBridge && overridden?.link !== out;
  if (route && overridden && (route.kind !== "subnet" || isForeignBridge)) return blame(route, overridden);
  const used = route ? routeText(route) : `the route to ${destination}`;
  if (nextHop !== destination)
    return {
      cause: "no-route",
      verdict: `Gateway ${nextHop} of ${used} is not responding: ${silence}.`,
      advice: "Correct the route's gateway, or bring the gateway back up.",
      suspects: ["links"],
    };
  // A host route to the same address through a link that isn't weft's shows that the subnets overlap.
  const host = hostOf(ns) ?? ns;
  const onHost = lookupOf(ctx, { ...sender, ns: host });
  const external = [onHost.route, onHost.overridden].find(
    (one) => one?.link !== undefined && one.kind !== "default" && networkAt(host, one.link) === undefined,
  );
  const isVirtual =
    network !== undefined && !ns.endpoints.some((one) => one.network === network && one.isOnParent);
  if (route && external && isVirtual) return blame(route, external);
  if (!isVirtual)
    return {
      cause: "no-route",
      verdict: `Nothing responds at ${nextHop}: ${silence}.${handlingText(ctx, sender)}`,
      advice:
        network === undefined
          ? "Check the address, and that its host is up and connected to that link."
          : `If \`weft trace ${host.name} ${nextHop}\` works, the LAN filters the container's MAC address. Wi-Fi does that, as do hypervisors without promiscuous mode.`,
    };
  return {
    cause: "no-route",
    verdict: `Address ${nextHop} is not in use on network ${network}, whose subnet contains it: ${silence}.`,
    advice: `To reach a container, use its name, because addresses can change on restart. To reach an external host, give ${network} a subnet that doesn't overlap it.`,
  };
}
