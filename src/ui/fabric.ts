// What the map knows. The browser gets only this, and so never a container's variables or its command.

import type { Event, Finding, Flow, NodePing } from "../api/index.ts";

/** A node, a network, a service, a container, or something outside of weft. */
export interface Item {
  /** See {@link itemId}. */
  readonly id: string;
  readonly kind: "node" | "network" | "service" | "container" | "external";
  readonly name: string;
  /** A few words, such as `2/3 tasks`. */
  readonly state: string;
  /** The name of the item's node. A node has its own name here. */
  readonly node?: string | undefined;
  /** The id of a task's service. */
  readonly service?: string | undefined;
  readonly engine?: string | undefined;
  /** Set for a container that should run and does not. */
  readonly isWaiting?: boolean | undefined;
  /** The ids of its networks. */
  readonly networks: readonly string[];
  readonly addresses: readonly string[];
  /** Further facts for people, each with its title. */
  readonly details: readonly (readonly [title: string, text: string])[];
  /** What `weft trace` calls it as the start of a probe, and as the target. A network's target is its gateway. */
  readonly traceFrom?: string | undefined;
  readonly traceTo?: string | undefined;
}

/** Returns the id of an item. A container and a local network need their `node`, because another node may have the same name. */
export function itemId(kind: Item["kind"], name: string, node?: string): string {
  return node === undefined ? `${kind}:${name}` : `${kind}:${name}@${node}`;
}

/** The id of the item that stands for all clients outside of weft. No server has a name with a space. */
export const outsideClients = itemId("external", "outside clients");

/** The sum of the reports about the flows from one item to one port of another. */
export interface Traffic {
  /** Ids of items. A container may have ended since. */
  readonly from: string;
  readonly to: string;
  readonly fromName: string;
  readonly toName: string;
  /** Such as `5432/tcp` or `icmp`. */
  readonly port: string;
  readonly verdict: Flow["Verdict"];
  readonly reason: string;
  /** Connections, or denied packets. */
  readonly count: number;
  readonly bytesPerSecond: number;
}

/** A warning or a problem, in the words of `weft doctor`. */
export interface Problem extends Finding {
  /** The ids of the items that it concerns. */
  readonly about: readonly string[];
  /** Set if packets are lost between the two nodes in `about`. */
  readonly isLoss?: true;
}

/** All that the map shows at one moment. */
export interface Fabric {
  /** The name of the daemon's host. */
  readonly host: string;
  readonly items: readonly Item[];
  readonly traffic: readonly Traffic[];
  /** The worst first. */
  readonly problems: readonly Problem[];
  readonly pings: readonly NodePing[];
  /** The newest first. */
  readonly events: readonly Event[];
  /** Each network that has policies, with their names. */
  readonly policies: readonly { readonly network: string; readonly names: readonly string[] }[];
  /** What the map lacks, and why. */
  readonly gaps: readonly string[];
  /** Why the daemon does not answer. All else is its last answer then. Empty while it answers. */
  readonly outage: string;
}

/** The fabric before the daemon's first answer. */
export const emptyFabric: Fabric = {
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
