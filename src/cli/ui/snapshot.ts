// The data model for the network map. This is all that the browser receives, so it never sees a container's
// environment variables or command.

import type { Event, Finding, Flow, NodePing, Task } from "../../api/index.ts";

/** A node, network, service, container or external host. */
export interface Item {
  /** See {@link itemId}. */
  readonly id: string;
  readonly kind: "node" | "network" | "service" | "container" | "external";
  readonly name: string;
  /** A short status, such as `2/3 tasks`. */
  readonly state: string;
  /** The name of the node that hosts the item. For a node, its own name. */
  readonly node?: string | undefined;
  /** For a task, the item ID of its service. */
  readonly service?: string | undefined;
  /** The name of the item's stack or Compose project. */
  readonly stack?: string | undefined;
  /** For a service that has a problem, the task whose failure it is. */
  readonly failure?: TaskFailure | undefined;
  /** Labels in `key=value` form, one per line. */
  readonly labels?: string | undefined;
  readonly engine?: string | undefined;
  /** Set for a container that should be running but is not. */
  readonly isWaiting?: boolean | undefined;
  /** Set for a container whose node has stopped responding. Its other fields are the last known ones. */
  readonly isUnreachable?: boolean | undefined;
  /** Item IDs of the attached networks. */
  readonly networks: readonly string[];
  readonly addresses: readonly string[];
  /** Published ports, such as `8080→80`. */
  readonly ports?: readonly string[] | undefined;
  /** Additional details to display, as title-value pairs. */
  readonly details: readonly (readonly [title: string, text: string])[];
  /** How to refer to this item as a `weft trace` source or target. A network's target is its gateway. */
  readonly traceFrom?: string | undefined;
  readonly traceTo?: string | undefined;
}

export type TaskFailure = Pick<Task, "Id" | "Name" | "Node" | "Message" | "Changed">;

/** Builds an item ID. Containers and local networks need `node`, as names are only unique per node. */
export function itemId(kind: Item["kind"], name: string, node?: string): string {
  return node === undefined ? `${kind}:${name}` : `${kind}:${name}@${node}`;
}

/** ID of the item that represents all external clients. The space prevents hostname collisions. */
export const outsideClients = itemId("external", "external clients");

/** Aggregated flows from one item to a single port on another. */
export interface Traffic {
  /** Source and destination item IDs. Either may refer to a container that has since exited. */
  readonly from: string;
  readonly to: string;
  readonly fromName: string;
  readonly toName: string;
  /** For example, `5432/tcp` or `icmp`. */
  readonly port: string;
  readonly verdict: Flow["Verdict"];
  readonly reason: string;
  /** Number of connections, or of packets if the traffic is denied or failing. */
  readonly count: number;
  readonly bytesPerSecond: number;
  /** Set only if the client's attempts keep failing: the trace that repeats them. */
  readonly attempt?: TraceForm | undefined;
}

/** Raw input from the trace form. */
export interface TraceForm {
  readonly from: string;
  readonly to: string;
  /** Such as `80` or `53/udp`. Empty for a ping. */
  readonly port: string;
}

/** Whether a verdict means that the client's attempts keep failing, for a reason other than a policy. */
export function isFailure(verdict: string): boolean {
  return verdict === "refused" || verdict === "unanswered" || verdict === "unresolved";
}

/** An entry in the list of problems. */
export interface Problem extends Finding {
  /** IDs of the affected items. */
  readonly about: readonly string[];
  /** Set if there is packet loss between the two nodes in `about`. */
  readonly isLoss?: true;
}

/** A snapshot of everything shown on the map. */
export interface Snapshot {
  /** The daemon's hostname. */
  readonly host: string;
  readonly items: readonly Item[];
  readonly traffic: readonly Traffic[];
  /** Most severe first. */
  readonly problems: readonly Problem[];
  readonly pings: readonly NodePing[];
  /** Newest first. */
  readonly events: readonly Event[];
  /** Policy names for each network that has any. */
  readonly policies: readonly { readonly network: string; readonly names: readonly string[] }[];
  /** Messages explaining any data that is missing from the map. */
  readonly gaps: readonly string[];
  /** Why the daemon is unreachable, or empty if it is up. If set, the other fields are stale. */
  readonly outage: string;
}

/** The initial state, before the daemon's first response. */
export const emptySnapshot: Snapshot = {
  host: "",
  items: [],
  traffic: [],
  problems: [],
  pings: [],
  events: [],
  policies: [],
  gaps: [],
  outage: "",
};
