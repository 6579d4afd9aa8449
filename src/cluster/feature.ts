// The cluster knows nodes, identity and networks. Everything else is a feature that hands in its parts. CONTRIBUTING.md has
// a small example.

import type { Controller, RemoteRecord } from "../cnm/index.ts";
import type { Clock, Id, Job, KeyedLock, Pace, Random, Unsubscribe } from "../core/index.ts";
import type { Store, StoreReader } from "../store/index.ts";
import type { AnyTable } from "./cluster-table.ts";
import type { AddressReports } from "./manager/address-reports.ts";
import type { ClusterNetwork, NodeRecord } from "./manager/records.ts";
import type { ManagerCaller, ManagerRoute } from "./manager-route.ts";
import type { NodeRecords } from "./node/node-records.ts";
import type { Goodbye } from "./protocol.ts";

/** What a feature gets of a manager. */
export interface ManagerParts {
  /** All records of the cluster. Reads may lack the latest commits of other managers; a transaction sees all of them. */
  readonly store: Store;
  readonly clock: Clock;
  readonly random: Random;
  /** For withFreeAddresses(), by which a feature takes addresses. */
  readonly addressReports: AddressReports;
  /** For withFreeAddresses() too. A node has one order at a time at each plugin, so that it cannot crowd the others out. */
  readonly pluginOrders: KeyedLock;
}

/** A request of a node whose certificate the manager has checked. */
export interface NodeRequest {
  readonly manager: ManagerParts;
  /** Who asks. */
  readonly node: Id;
  /** Throws QUOTA_EXCEEDED if the node does this too often. Call it before the transaction of a request that makes all nodes work, or that stores much. */
  limitBroadcasts(what: string): void;
}

/** A route that every node may ask. The manager works on one request of each node at a time. */
export type NodeRoute<Body = unknown, Answer = unknown> = Omit<
  ManagerRoute<NodeRequest, Body, Answer>,
  "admit"
>;

/** Returns its argument. The compiler checks `run` against the schemas. */
export function nodeRoute<Body = undefined, Answer = void>(
  route: NodeRoute<Body, Answer>,
): NodeRoute<Body, Answer> {
  return route;
}

/** Work of the manager that leads. Two managers may lead for a moment, so each decision has to be a transaction. */
export interface LeaderJob extends Pace {
  /** What `weft doctor` and the log call the job while it fails. */
  readonly name: string;
  /** A change of one of these tables ends the pause. */
  readonly watches?: readonly AnyTable[];
  run(job: Pick<Job, "runAgainIn">): Promise<unknown>;
}

/** What a feature gets of a node. */
export interface NodeParts {
  readonly records: NodeRecords;
  readonly managers: ManagerCaller;
  readonly controller: Controller;
  /** Returns why this host lacks a network of the cluster. Undefined if it has the network. */
  readonly failureOfNetwork: (network: Id) => unknown;
}

/** Work of each node. It runs after each change of the node's records, when the host has its networks, and every few seconds. */
export interface NodeJob {
  /** What `weft doctor` and the log call the job while it fails. */
  readonly name: string;
  run(): Promise<unknown>;
}

/** The endpoints that one node announces on one network. */
export interface Claims {
  readonly records: Pick<NodeRecords, "get" | "goodbyes">;
  readonly node: NodeRecord;
  readonly network: Id;
  readonly endpoints: readonly RemoteRecord[];
  /** The node's endpoints that have counted so far. */
  readonly previous: readonly RemoteRecord[];
  /** Reports a claim that the managers' records contradict. */
  readonly refuse: (endpoint: RemoteRecord, why: string) => void;
}

/** The parts of a feature. Most features need only the first five. */
export interface ClusterFeature {
  readonly tables: readonly AnyTable[];
  readonly routes?: readonly NodeRoute[];
  /** Called when a manager becomes the leader. When it no longer leads, the jobs end, and `signal` fires. */
  leaderJobs?(manager: ManagerParts, signal: AbortSignal): readonly LeaderJob[];
  /** Called when a manager has opened the records. Returns what to call when it closes them. */
  watchRecords?(manager: ManagerParts): Unsubscribe | undefined;
  /** Called when a host begins to take part in its cluster. */
  nodeJobs?(node: NodeParts): readonly NodeJob[];

  /** Throws NETWORK_HAS_ENDPOINTS while the feature needs a network. */
  refuseNetworkRemoval?(reader: StoreReader, network: ClusterNetwork): void;
  /** Returns how many addresses of a network a worker needs for the feature, on top of its usual share. */
  addressesNeeded?(reader: StoreReader, node: Id, network: ClusterNetwork): number;
  /** Whether a node may have the addresses that the feature has fixed for `owner`; see fixAddresses(). */
  mayUseFixed?(reader: StoreReader, node: Id, owner: Id): boolean;
  /** Returns what counts of another node's endpoints, as far as the feature's records can tell. */
  checkClaims?(claims: Claims): readonly RemoteRecord[];
  /** Called on the leader after its own goodbye, because there may be no other manager to act on it. */
  handOver?(manager: ManagerParts, reason: Goodbye["Reason"]): Promise<void>;
  /** Removes the feature from a host that leaves its cluster. The host still has its networks. */
  leave?(controller: Controller): Promise<void>;
}
