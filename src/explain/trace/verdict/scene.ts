import type { ProbeProtocol, TraceCause } from "../../../api/index.ts";
import type { Id, IpAddress } from "../../../core/index.ts";
import { formatSocketAddress } from "../../../ports/index.ts";
import type { Link, NodeReport, Outcome, Owner, Place, Sighting } from "../evidence.ts";

/** All that is known about one probe. It is plain data, so tests can record it. */
export interface Evidence {
  readonly protocol: ProbeProtocol;
  readonly address: IpAddress;
  readonly port?: number | undefined;
  /** The number of the probe in the sightings. */
  readonly probe: number;
  readonly outcome: Outcome;
  /** Set for a large probe, which is sent only after a small one was answered. */
  readonly isLarge: boolean;
  /** The container that has sent the probe, on the first of `nodes`. Empty for the host. */
  readonly container: string;
  /** Each node that was asked, with its report, or with the reason why there is none. */
  readonly nodes: readonly {
    readonly id: Id;
    readonly name: string;
    readonly report?: NodeReport | undefined;
    readonly failure?: string | undefined;
    /** Set if the trace runs on a worker, which cannot query this node. */
    readonly needsManager?: boolean;
  }[];
}

/** A node that has reported. */
export interface SeenNode extends Omit<NodeReport, "places"> {
  readonly id: Id;
  readonly name: string;
  readonly places: readonly SeenPlace[];
}

/** A place with its node, and with the name that users know: the container's, or the node's. */
export interface SeenPlace extends Place {
  readonly name: string;
  readonly node: SeenNode;
}

/** A sighting on a packet's way. `isBridged` marks the hooks of IP that br_netfilter calls for a frame in a bridge. */
export interface Step extends Sighting {
  readonly place: SeenPlace;
  readonly isBridged: boolean;
}

/** The evidence, with its places linked to their nodes. */
export interface Scene extends Evidence {
  readonly places: readonly SeenPlace[];
  /** Undefined if the source's node has not reported. */
  readonly source: SeenPlace | undefined;
}

/** A frame on its way from the last place that has routed it to the next one. */
export interface Frame {
  readonly last: Step;
  /** The step in which IP has handed the packet to a link. */
  readonly sender: Step;
  /** The address of the gateway or the destination, and the watched place that has it. */
  readonly nextHop: IpAddress;
  readonly receiver: SeenPlace | undefined;
  /** Set if the receiver is at the other end of a tunnel. */
  readonly remote: Owner | undefined;
  /** Whether the sender still waits for an answer to ARP or neighbour discovery. */
  readonly isUnresolved: boolean;
}

/** Why a probe got no answer. */
export interface Failure {
  readonly cause: TraceCause;
  readonly verdict: string;
  readonly advice: string;
  /** The text of the last hop, if the last step does not say it. */
  readonly detail?: string;
  /** The node that the advice says to repair. Its drift is not listed again. */
  readonly repairNode?: Id;
  /** The node error that the verdict quotes. It is not listed again. */
  readonly quotedError?: string | undefined;
}

export function sceneOf(evidence: Evidence): Scene {
  const nodes = evidence.nodes.map(({ id, name, report }) => {
    if (report === undefined) return [];
    const places: SeenPlace[] = [];
    const node = { ...report, id, name, places };
    places.push(...report.places.map((place) => ({ ...place, name: place.container || name, node })));
    return places;
  });
  return {
    ...evidence,
    places: nodes.flat(),
    source: nodes[0]?.find(({ container }) => container === evidence.container),
  };
}

export function hostOf({ node }: SeenPlace): SeenPlace | undefined {
  return node.places.find(({ container }) => container === "");
}

export function linkOf(place: SeenPlace | undefined, name: string | undefined): Link | undefined {
  return place?.links.find((link) => link.name === name);
}

export function routeOf(place: SeenPlace, address: IpAddress): Place["routes"][number] | undefined {
  return place.routes.find(({ to }) => to === address);
}

export function ownerOf({ node }: SeenPlace, address: IpAddress): Owner | undefined {
  return node.owners.find((owner) => owner.address === address);
}

/** Returns the watched place that has an address, as seen from a node. The subnet of a bridge network may exist on other nodes too. */
export function holderOf({ places }: Scene, { node }: SeenPlace, address: IpAddress): SeenPlace | undefined {
  const isOnLink = ({ links }: SeenPlace) => links.some(({ addresses }) => addresses.includes(address));
  const endpointOf = ({ endpoints }: SeenPlace) =>
    endpoints.find(({ addresses }) => addresses.includes(address));
  return (
    node.places.find(endpointOf) ??
    node.places.find(isOnLink) ??
    places.find((place) => (place.container === "" ? isOnLink(place) : endpointOf(place)?.isOverlay))
  );
}

/** Returns the name of whoever has an address, or the address. */
export function nameAt(scene: Scene, from: SeenPlace, address: IpAddress): string {
  return holderOf(scene, from, address)?.name ?? ownerOf(from, address)?.name ?? address;
}

/** Returns the container whose interface ends in this link of a host. */
export function containerAt({ node }: SeenPlace, hostEnd: string | undefined): SeenPlace | undefined {
  return node.places.find(
    ({ links }) => hostEnd !== undefined && links.some((link) => link.hostEnd === hostEnd),
  );
}

export function sourceText({ source, sourcePort }: Sighting): string {
  return sourcePort === undefined ? source : formatSocketAddress(source, sourcePort);
}

export function destinationText({ destination, destinationPort }: Sighting): string {
  return destinationPort === undefined ? destination : formatSocketAddress(destination, destinationPort);
}

/** Returns what a verdict calls the packet of a step. */
export function packetText({ way, layer }: Sighting): string {
  const packet = way === "there" ? "the probe" : "the answer";
  return layer === "inner" ? packet : `the tunnel's packet with ${packet}`;
}

/** Returns the advice for something of weft's that another program has changed. */
export function repairOn({ node }: SeenPlace): Pick<Failure, "advice" | "repairNode"> {
  const advice = `Run \`weft drift --repair\` on ${node.name}, and stop the program that changes this.`;
  return { advice, repairNode: node.id };
}

/** Returns how a place sends a step's packet to another node: `, by WireGuard`, with the relay. Empty for other packets. */
export function wireguardText({ place, destination }: Step): string {
  const way = ownerOf(place, destination)?.wireguard;
  if (way === undefined || place.container !== "") return "";
  return way.relay === undefined ? ", directly by WireGuard" : `, by WireGuard and the relay ${way.relay}`;
}

/** Capitalizes a phrase that starts a sentence. Not for names, which must keep their case. */
export function capitalized(phrase: string): string {
  return phrase.charAt(0).toUpperCase() + phrase.slice(1);
}
