// Explains why a packet left one hook but never reached the next, blaming only what lies between them.

import type { IpAddress } from "../../../core/index.ts";
import type { Link } from "../evidence.ts";
import { byFirewall, closedNetwork, dropAfter } from "./drops.ts";
import { isExit } from "./path.ts";
import {
  capitalized,
  containerAt,
  type Failure,
  type Frame,
  holderOf,
  hostOf,
  linkOf,
  nameAt,
  ownerOf,
  packetText,
  repairOn,
  routeOf,
  type Scene,
  type SeenPlace,
  type Step,
} from "./scene.ts";
import { beyondHost } from "./wire.ts";

/** Explains why a packet vanished on a link or bridge after its last step. Undefined if unknown. */
export function whyLost(scene: Scene, steps: readonly Step[]): Failure | undefined {
  const last = steps.at(-1);
  if (last === undefined) return undefined;
  const sender =
    steps.findLast((one) => one.level === "ip" && one.layer === last.layer && isExit(one)) ?? last;
  const isRedirected = sender.destination !== last.destination; // by br_netfilter
  const nextHop =
    (isRedirected ? undefined : routeOf(sender.place, sender.destination)?.gateway) ?? last.destination;
  const neighbour = sender.place.neighbours.find(
    ({ address, link }) => address === nextHop && link === sender.out,
  );
  const owner =
    last.place.node.owners.find(({ mac }) => mac !== undefined && mac === last.mac) ??
    ownerOf(last.place, nextHop);
  const frame: Frame = {
    ...{ last, sender, nextHop },
    receiver: holderOf(scene, last.place, nextHop),
    remote: owner?.vtep === undefined ? undefined : owner,
    isUnresolved: last === sender && neighbour !== undefined && neighbour.mac === undefined,
  };
  const links = linksAhead(frame);
  return (
    untranslatedVip(frame) ??
    brokenLink(frame, links) ??
    divertedTunnel(frame) ??
    (isRedirected ? undefined : staleMac(frame, neighbour?.mac)) ??
    missingEntry(frame) ??
    isolatedPorts(links, frame) ??
    tooLarge(scene, frame, links) ??
    busyQdisc(frame, links) ??
    (frame.isUnresolved ? unanswered(scene, frame) : beyondHost(scene, frame))
  );
}

/** A link on a frame's path, with its namespace. */
interface Passage {
  readonly place: SeenPlace;
  readonly link: Link;
}

/** Returns the links between the last trace event and where the next one was expected. */
function linksAhead({ last, receiver, remote, nextHop, isUnresolved }: Frame): readonly Passage[] {
  const { place } = last;
  const host = hostOf(place);
  const passage = (at: SeenPlace | undefined, link: Link | undefined) =>
    at && link ? [{ place: at, link }] : [];
  const own = last.level === "ip" ? linkOf(place, last.out) : undefined;
  const port = last.level === "ip" ? linkOf(host, own?.hostEnd) : linkOf(place, last.in ?? last.out);
  const bridge = linkOf(host, port?.bridge);
  const toBridge = [
    ...passage(place, own),
    ...(last.level === "ip" ? passage(host, port) : []),
    ...passage(host, bridge),
  ];
  if (own?.hostEnd !== undefined && !isUnresolved) return toBridge;

  const network = (bridge ?? own)?.network;
  if (
    remote !== undefined ||
    (receiver !== undefined && receiver.node !== place.node && network !== undefined)
  )
    return [
      ...toBridge,
      ...passage(
        host,
        host?.links.find((link) => link.vni !== undefined && link.network === network),
      ),
    ];
  const entrance = receiver && interfaceOf(receiver, nextHop);
  return [
    ...toBridge,
    ...passage(receiver && hostOf(receiver), linkOf(receiver && hostOf(receiver), entrance?.hostEnd)),
    ...passage(receiver, entrance),
  ];
}

/** Returns the interface that has `address`, or is supposed to. */
function interfaceOf({ links, endpoints }: SeenPlace, address: IpAddress): Link | undefined {
  const { mac } = endpoints.find(({ addresses }) => addresses.includes(address)) ?? {};
  return (
    links.find(({ addresses }) => addresses.includes(address)) ??
    links.find((link) => mac !== undefined && link.mac === mac)
  );
}

function linkText({ place, link }: Passage): string {
  if (place.container !== "") return `${link.name} in ${place.name}`;
  const container = containerAt(place, link.name);
  const role = container
    ? `the host's end of ${container.name}'s interface`
    : link.network && `the ${link.vni ? "tunnel" : "bridge"} of network ${link.network}`;
  return `${link.name} on ${place.name}${role ? `, ${role},` : ""}`;
}

function untranslatedVip({ sender: { place, destination } }: Frame): Failure | undefined {
  const owner = ownerOf(place, destination);
  if (owner?.kind !== "service") return undefined;
  if (place.container !== "")
    if (
      place.node.drift?.some((one) => one.identity.includes("weft-services")) ||
      routeOf(place, destination)?.gateway === undefined
    )
      return {
        cause: "missing-vip",
        verdict: `${place.name} lacks the rule that leads the VIP ${destination} to a task of service ${owner.name}.`,
        ...repairOn(place),
      };
  return {
    cause: "no-shared-network",
    verdict: `${destination} is a VIP of service ${owner.name}, and only the containers on its network reach it.`,
    advice: "Start from such a container, or publish the service's port.",
  };
}

function brokenLink({ receiver, nextHop, last }: Frame, links: readonly Passage[]): Failure | undefined {
  const failure = (passage: Passage, what: string, advice = repairOn(passage.place)): Failure => ({
    cause: passage.link.vni === undefined ? "link-down" : "tunnel-down",
    verdict: `The link ${linkText(passage)} ${what}.`,
    ...advice,
  });
  const down = links.find(({ link }) => !link.isUp);
  if (down !== undefined) return failure(down, "is down");
  const isPort = ({ place, link }: Passage) =>
    link.vni !== undefined || containerAt(place, link.name) !== undefined;
  const loose = links.find(
    (one) => one.place.container === "" && isPort(one) && one.link.bridge === undefined,
  );
  if (loose !== undefined) return failure(loose, "is no port of a bridge");
  const unplugged = links.find(({ link }) => !link.hasCarrier && link.network === undefined);
  if (unplugged !== undefined)
    return failure(unplugged, "has no carrier", { advice: "See whether its other end is up." });
  if (
    receiver === undefined ||
    receiver.container === "" ||
    receiver.failure !== undefined ||
    receiver.node !== last.place.node
  )
    return undefined;
  const entrance = interfaceOf(receiver, nextHop);
  if (entrance === undefined)
    return {
      cause: "link-down",
      verdict: `${receiver.name} has lost its interface with the address ${nextHop}.`,
      ...repairOn(receiver),
    };
  return entrance.addresses.includes(nextHop) ? undefined : missingAddress(receiver, nextHop);
}

export function missingAddress(place: SeenPlace, address: IpAddress): Failure {
  return {
    cause: "missing-address",
    verdict: `${place.name} has lost its address ${address}.`,
    ...repairOn(place),
  };
}

/** Detects a packet that policy routing diverted, since other evidence covers only the usual route. */
function divertedTunnel({ sender }: Frame): Failure | undefined {
  const { place, layer, out, destination } = sender;
  const usual = routeOf(place, destination)?.link;
  if (layer !== "tunnel" || !isExit(sender) || usual === undefined || usual === out) return undefined;
  return {
    cause: "not-seen",
    verdict: `${capitalized(packetText(sender))} has left ${place.name} by ${out}, although the usual route to ${destination} leads by ${usual}. It was not seen again.`,
    advice: `A rule of the routing has chosen that link: see \`ip rule\` on ${place.name}.`,
  };
}

function staleMac(
  { sender, nextHop, receiver, remote }: Frame,
  known: string | undefined,
): Failure | undefined {
  const real =
    (receiver && interfaceOf(receiver, nextHop)?.mac) ??
    (remote?.address === nextHop ? remote.mac : undefined);
  if (known === undefined || real === undefined || known === real) return undefined;
  const { place, out } = sender;
  return {
    cause: "stale-mac",
    verdict: `${place.name} sends the packets for ${nextHop} to the MAC address ${known}, but ${receiver?.name ?? remote?.name} has ${real}.`,
    advice: `Run \`ip neighbour delete ${nextHop} dev ${out}\` ${place.container === "" ? "on" : "in"} ${place.name}. If the entry returns, something else has this address too.`,
  };
}

/** Overlays don't learn MACs, so a remote endpoint needs an entry on both the bridge and the tunnel. */
function missingEntry({ last, remote, receiver, nextHop, isUnresolved }: Frame): Failure | undefined {
  const host = hostOf(last.place);
  if (host === undefined || last.layer !== "inner" || (last.level === "ip" && !isUnresolved))
    return undefined;
  if (remote === undefined)
    return receiver === undefined || receiver.node === host.node || receiver.container === ""
      ? undefined
      : {
          cause: "missing-entry",
          verdict: `${receiver.name} runs on ${receiver.node.name}, but ${host.name} has not heard of it.`,
          advice:
            "`weft status` says whether gossip passes between the two nodes, and `weft network inspect -v` what each has heard.",
        };
  const tunnel = host.links.find(({ vni, network }) => vni !== undefined && network === remote.network);
  if (tunnel === undefined)
    return {
      cause: "tunnel-down",
      verdict: `${host.name} has no tunnel for network ${remote.network}.`,
      ...repairOn(host),
    };
  const entries = host.fdb.filter(({ link, mac }) => link === tunnel.name && mac === remote.mac);
  const lacking = [
    [!entries.some(({ vtep }) => vtep === undefined), "the bridge has no FDB entry"],
    [
      isUnresolved && !host.neighbours.some(({ address, mac }) => address === nextHop && mac !== undefined),
      "the bridge has no neighbour entry",
    ],
    [!isUnresolved && !entries.some(({ vtep }) => vtep !== undefined), "the tunnel has no FDB entry"],
  ].find(([isMissing]) => isMissing);
  return (
    lacking && {
      cause: "missing-entry",
      verdict: `On ${host.name}, ${lacking[1]} for ${remote.name} on network ${remote.network}.`,
      ...repairOn(host),
    }
  );
}

function isolatedPorts(links: readonly Passage[], { last }: Frame): Failure | undefined {
  const ports = [
    ...links.map(({ link }) => link),
    linkOf(last.place, last.level === "bridge" ? last.in : undefined),
  ];
  const [one, other] = ports.filter((link) => link?.isIsolated);
  if (one === undefined || other === undefined) return undefined;
  const host = hostOf(last.place);
  const { drift, name } = last.place.node;
  if (drift?.every(({ identity }) => !identity.includes(one.name) && !identity.includes(other.name)))
    return closedNetwork(linkOf(host, one.bridge)?.network);
  return {
    cause: "isolated",
    verdict: `On ${name}, the bridge's ports ${one.name} and ${other.name} are isolated.`,
    ...(drift === undefined
      ? { advice: "See whether their network has the option enable_icc=false." }
      : repairOn(last.place)),
  };
}

function tooLarge({ isLarge }: Scene, { last }: Frame, links: readonly Passage[]): Failure | undefined {
  // Skip the sender's link, where the packet would be fragmented. Prefer ports, as a bridge inherits their
  // lowest MTU.
  const narrow = links
    .filter(({ place, link }) => link.mtu < last.length && !(place === last.place && last.level === "ip"))
    .toSorted((a, b) => Number(a.link.bridge === undefined) - Number(b.link.bridge === undefined))
    .at(0);
  if (!isLarge || narrow === undefined) return undefined;
  return {
    cause: "mtu",
    verdict: `The link ${linkText(narrow)} has an MTU of ${narrow.link.mtu}, and ${packetText(last)} has ${last.length} bytes. Small packets pass.`,
    advice: `Give all links of the network the same MTU. For weft's own links, \`weft drift --repair\` on ${narrow.place.node.name} does so.`,
    repairNode: narrow.place.node.id,
  };
}

/** Upper bound on probes plus retries. A higher drop count may consist entirely of other traffic. */
const mostOwnPackets = 20;

function busyQdisc({ last, isUnresolved }: Frame, links: readonly Passage[]): Failure | undefined {
  const busy = links.find(({ link }) => link.qdisc !== undefined);
  if (busy?.link.qdisc === undefined) return undefined;
  const { kind, packets } = busy.link.qdisc;
  if (packets > mostOwnPackets)
    return {
      cause: "not-seen",
      verdict: `${capitalized(packetText(last))} was not seen beyond ${linkText(busy)} whose qdisc ${kind} has dropped or held back ${packets} packets of all its traffic meanwhile.`,
      advice: `Try again when the link is less busy. \`tc -s qdisc show dev ${busy.link.name}\` shows the qdisc.`,
    };
  return {
    cause: "qdisc",
    verdict: `The qdisc ${kind} of ${linkText(busy)} has dropped or held back ${packets} packets while ${isUnresolved ? "the question for the MAC address" : packetText(last)} got lost there.`,
    advice: `\`tc -s qdisc show dev ${busy.link.name}\` shows it. Remove it or its filters, or raise its limits.`,
  };
}

function unanswered(scene: Scene, { sender, nextHop, receiver }: Frame): Failure {
  const { place } = sender;
  for (const other of [place, hostOf(place), receiver?.node === place.node ? receiver : undefined])
    for (const sample of other?.sightings.filter(({ layer }) => layer === "neighbour") ?? []) {
      const rule = dropAfter(sample);
      const isRelated =
        sample.length === 0 ? !nextHop.includes(":") : [sender.source, nextHop].includes(sample.source);
      if (other && rule && isRelated && !rule.table.includes("weft-"))
        return byFirewall(scene, other, sample, rule);
    }
  const question = nextHop.includes(":") ? "neighbour discovery" : "ARP";
  const name = nameAt(scene, place, nextHop);
  if (name === nextHop)
    return {
      cause: "unused-address",
      verdict: `Nobody has the address ${nextHop}: ${place.name} gets no answer to ${question} on ${sender.out}.`,
      advice: "Use a name instead: a container's address changes when it is started anew.",
    };
  const container = [place, receiver].find((one) =>
    one?.endpoints.some(
      ({ isOnParent, addresses }) =>
        isOnParent && addresses.includes(one === place ? sender.source : nextHop),
    ),
  );
  if (container && receiver?.node === place.node && [place, receiver].some((one) => one.container === ""))
    return {
      cause: "isolated",
      verdict: `${container.name} is on a macvlan or ipvlan network, and Linux passes nothing between such a container and its own host.`,
      advice: `Connect ${container.name} to a bridge network too.`,
    };
  const isHost =
    receiver === undefined
      ? ownerOf(place, nextHop)?.kind === "node"
      : receiver.container === "" && receiver.node !== place.node;
  return isHost
    ? {
        cause: "underlay",
        verdict: `${name} does not answer ${question} from ${place.name} for ${nextHop}.`,
        advice: `See whether ${name} runs, and whether the network between the two works.`,
      }
    : {
        cause: "not-seen",
        verdict: `${name} has the address ${nextHop}, but ${place.name} gets no answer to ${question}.`,
        advice: `Look for rules of arptables or ebtables, and at the sysctl arp_ignore in ${name}.`,
      };
}
