import type { ProbeProtocol, TraceCause } from "../../../api/index.ts";
import type { Id, IpAddress } from "../../../core/index.ts";
import { formatSocketAddress } from "../../../ports/index.ts";
import type { Link, NodeReport, Outcome, Owner, Place, Sighting } from "../evidence.ts";

/** Everything collected about one probe. Plain data, so that tests can record it. */
export interface Evidence {
  readonly protocol: ProbeProtocol;
  readonly address: IpAddress;
  readonly port?: number | undefined;
  /** The probe's index, as used in trace events. */
  readonly probe: number;
  readonly outcome: Outcome;
  /** Set for a large probe, which is sent only after a small one succeeds. */
  readonly isLarge: boolean;
  /** The container that sent the probe, on the first of `nodes`. Empty for the host. */
  readonly container: string;
  /** Each queried node, with either its report or the error. */
  readonly nodes: readonly {
    readonly id: Id;
    readonly name: string;
    readonly report?: NodeReport | undefined;
    readonly failure?: string | undefined;
    /** Set if the trace runs on a worker, which cannot query this node. */
    readonly needsManager?: boolean;
  }[];
}

/** A node that returned a trace report. */
export interface SeenNode extends Omit<NodeReport, "places"> {
  readonly id: Id;
  readonly name: string;
  readonly places: readonly SeenPlace[];
}

/** A namespace report, with its node and its display name (the container or node name). */
export interface SeenPlace extends Place {
  readonly name: string;
  readonly node: SeenNode;
}

/** A trace event on a packet's path. `isBridged` marks IP hooks invoked by br_netfilter. */
export interface Step extends Sighting {
  readonly place: SeenPlace;
  readonly isBridged: boolean;
}

/** A probe's evidence, with each namespace linked to its node. */
export interface Scene extends Evidence {
  readonly places: readonly SeenPlace[];
  /** Undefined if the source node didn't return a report. */
  readonly source: SeenPlace | undefined;
}

/** A frame in transit between two IP hops. */
export interface Frame {
  readonly last: Step;
  /** The step where the IP layer handed the packet to a link. */
  readonly sender: Step;
  /** The gateway or destination address, and the traced namespace that owns it. */
  readonly nextHop: IpAddress;
  readonly receiver: SeenPlace | undefined;
  /** Set if the receiver is at the other end of a tunnel. */
  readonly remote: Owner | undefined;
  /** Whether the sender is still waiting for an ARP or NDP reply. */
  readonly isUnresolved: boolean;
}

/** Why a probe failed. */
export interface Failure {
  readonly cause: TraceCause;
  readonly verdict: string;
  readonly advice: string;
  /** Overrides the default text of the last hop. */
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

/** Returns the namespace that owns `address`. Prefers `node`, as bridge subnets repeat across nodes. */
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

/** Returns the name of the address's owner, or the address itself if the owner is unknown. */
export function nameAt(scene: Scene, from: SeenPlace, address: IpAddress): string {
  return holderOf(scene, from, address)?.name ?? ownerOf(from, address)?.name ?? address;
}

/** Returns the container at the other end of a host-side veth. */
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

/** Returns the phrase that a verdict uses for a step's packet. */
export function packetText({ way, layer }: Sighting): string {
  const packet = way === "there" ? "the probe" : "the answer";
  return layer === "inner" ? packet : `the tunnel's packet with ${packet}`;
}

/** Returns the advice for weft-managed state that other software has modified. */
export function repairOn({ node }: SeenPlace): Pick<Failure, "advice" | "repairNode"> {
  const advice = `Run \`weft drift --repair\` on ${node.name}, and stop the program that changes this.`;
  return { advice, repairNode: node.id };
}

/** Returns a suffix describing the packet's WireGuard path and relay, or "" if it has none. */
export function wireguardText({ place, destination }: Step): string {
  const way = ownerOf(place, destination)?.wireguard;
  if (way === undefined || place.container !== "") return "";
  return way.relay === undefined ? ", directly by WireGuard" : `, by WireGuard and the relay ${way.relay}`;
}

/** Capitalizes a phrase that starts a sentence. Not for names, which must keep their case. */
export function capitalized(phrase: string): string {
  return phrase.charAt(0).toUpperCase() + phrase.slice(1);
}
