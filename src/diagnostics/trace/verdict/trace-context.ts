import type { ProbeProtocol, TraceCause } from "../../../api/index.ts";
import type { Id, IpAddress } from "../../../core/index.ts";
import { formatSocketAddress } from "../../../network/ports/index.ts";
import type {
  AddressOwner,
  DriftedObject,
  NetnsReport,
  NodeReport,
  ProbeOutcome,
  TraceEvent,
  TraceLink,
} from "../protocol/evidence.ts";
import type { ProbeSpec } from "../protocol/rpcs.ts";

/** Everything collected about one probe. Plain data, so that tests can record it. */
export interface Evidence {
  readonly protocol: ProbeProtocol;
  readonly address: IpAddress;
  readonly port?: number | undefined;
  /** The probe's index, as used in trace events. */
  readonly probe: number;
  readonly outcome: ProbeOutcome;
  readonly kind: ProbeSpec["kind"];
  /** Set for a large probe, which is sent only after a small one succeeds. */
  readonly isLarge: boolean;
  /** The container that sent the probe, or empty if the host did. The sender is on `nodes[0]`. */
  readonly container: string;
  /** Set if an outside client sent the packet. It entered the cluster on `nodes[0]`. */
  readonly isInbound?: boolean;
  /** Each queried node, with either its report or the error. */
  readonly nodes: readonly {
    readonly id: Id;
    readonly name: string;
    readonly report?: NodeReport | undefined;
    readonly failure?: string | undefined;
    /** Set if the trace runs on a worker, which cannot query this node. */
    readonly needsManager?: boolean;
  }[];
  /** Each node's drift, by ID. Collected only if the diagnosis needs it, and unset for a node whose check failed. */
  readonly drift?: Readonly<Record<string, readonly DriftedObject[] | undefined>> | undefined;
}

/** A node that returned a trace report. */
export interface TracedNode extends Omit<NodeReport, "namespaces"> {
  readonly id: Id;
  readonly name: string;
  readonly namespaces: readonly NetnsView[];
}

/** A namespace report, with its node and its display name (the container or node name). */
export interface NetnsView extends NetnsReport {
  readonly name: string;
  readonly node: TracedNode;
}

/** A trace event on a packet's path. `isBridged` marks IP hooks invoked by br_netfilter. */
export interface PathStep extends TraceEvent {
  readonly ns: NetnsView;
  readonly isBridged: boolean;
}

/** The trace data for one probe, cross-linked so that each namespace refers to its node. */
export interface TraceContext extends Evidence {
  readonly namespaces: readonly NetnsView[];
  /** Undefined if the source node didn't return a report. */
  readonly source: NetnsView | undefined;
}

/** A frame in transit between two IP hops. */
export interface Frame {
  readonly last: PathStep;
  /** The step where the IP layer handed the packet to a link. */
  readonly sender: PathStep;
  /** The gateway or destination address, and the traced namespace that owns it. */
  readonly nextHop: IpAddress;
  readonly receiver: NetnsView | undefined;
  /** Set if the receiver is at the other end of a tunnel. */
  readonly remote: AddressOwner | undefined;
  /** Whether the sender is still waiting for an ARP or NDP reply. */
  readonly isUnresolved: boolean;
}

/** Why a probe failed. */
export interface TraceFailure {
  readonly cause: TraceCause;
  readonly verdict: string;
  readonly advice: string;
  /** Overrides the default text of the last hop. */
  readonly detail?: string | undefined;
  /** Set if this failure may be only a symptom of drift in these areas. See drift.ts. */
  readonly suspects?: readonly DriftedObject["area"][] | undefined;
  /** Set if another machine may have received the packet, so that a reply proves nothing. */
  readonly isMisdelivered?: boolean;
  /** A node error already included in `verdict`, so that it isn't reported a second time. */
  readonly quotedError?: string | undefined;
}

export function contextOf(evidence: Evidence): TraceContext {
  const nodes = evidence.nodes.map(({ id, name, report }) => {
    if (report === undefined) return [];
    const namespaces: NetnsView[] = [];
    const node = { ...report, id, name, namespaces };
    namespaces.push(...report.namespaces.map((ns) => ({ ...ns, name: ns.container || name, node })));
    return namespaces;
  });
  return {
    ...evidence,
    namespaces: nodes.flat(),
    source: nodes[0]?.find(({ container }) => container === evidence.container),
  };
}

export function hostOf({ node }: NetnsView): NetnsView | undefined {
  return node.namespaces.find(({ container }) => container === "");
}

export function linkOf(ns: NetnsView | undefined, name: string | undefined): TraceLink | undefined {
  return ns?.links.find((link) => link.name === name);
}

export function routeOf(ns: NetnsView, address: IpAddress): NetnsReport["routes"][number] | undefined {
  return ns.routes.find(({ to }) => to === address);
}

export function ownerOf({ node }: NetnsView, address: IpAddress): AddressOwner | undefined {
  return node.owners.find((owner) => owner.address === address);
}

/** Returns the namespace that owns `address`. Prefers `node`, as bridge subnets repeat across nodes. */
export function netnsWith(
  { namespaces }: TraceContext,
  { node }: NetnsView,
  address: IpAddress,
): NetnsView | undefined {
  const isOnLink = ({ links }: NetnsView) => links.some(({ addresses }) => addresses.includes(address));
  const endpointOf = ({ endpoints }: NetnsView) =>
    endpoints.find(({ addresses }) => addresses.includes(address));
  return (
    node.namespaces.find(endpointOf) ??
    node.namespaces.find(isOnLink) ??
    namespaces.find((ns) => (ns.container === "" ? isOnLink(ns) : endpointOf(ns)?.isOverlay))
  );
}

/** Returns the name of the address's owner, or the address itself if the owner is unknown. */
export function nameAt(ctx: TraceContext, from: NetnsView, address: IpAddress): string {
  return netnsWith(ctx, from, address)?.name ?? ownerOf(from, address)?.name ?? address;
}

/** Returns the container at the other end of a host-side veth. */
export function containerAt({ node }: NetnsView, hostEnd: string | undefined): NetnsView | undefined {
  return node.namespaces.find(
    ({ links }) => hostEnd !== undefined && links.some((link) => link.hostEnd === hostEnd),
  );
}

export function sourceText({ source, sourcePort }: TraceEvent): string {
  return sourcePort === undefined ? source : formatSocketAddress(source, sourcePort);
}

export function destinationText({ destination, destinationPort }: TraceEvent): string {
  return destinationPort === undefined ? destination : formatSocketAddress(destination, destinationPort);
}

/** Names a packet for use in messages, such as "the probe" or "the reply". */
export function packetText({ direction: path, layer }: Pick<TraceEvent, "direction" | "layer">): string {
  const packet = path === "forward" ? "the probe" : "the reply";
  return layer === "inner" ? packet : `the tunnel packet carrying ${packet}`;
}

/** Returns a suffix describing the packet's WireGuard path and relay, or "" if it has none. */
export function wireguardText({ ns, destination }: PathStep): string {
  const path = ownerOf(ns, destination)?.wireguard;
  if (path === undefined || ns.container !== "") return "";
  return path.relay === undefined ? ", over WireGuard (direct)" : `, over WireGuard via relay ${path.relay}`;
}
