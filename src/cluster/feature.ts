// The cluster core handles nodes, identity and networks. Everything else plugs in as a `ClusterFeature`. See
// docs/contributing/cluster-features.md for an example.

import type { Clock, Id, Job, JobSchedule, Jobs, Random, Unsubscribe } from "../core/index.ts";
import type { Store, StoreReader } from "../core/store/index.ts";
import type { Controller, RemoteRecord } from "../network/cnm/index.ts";
import type { AddressReports } from "./ipam/address-reports.ts";
import type { CreateNetwork } from "./ipam/network-request.ts";
import type { ShutdownNotice } from "./protocol.ts";
import type { AnyTable } from "./records/cluster-table.ts";
import type { NodeRecords } from "./records/node-records.ts";
import type { ClusterNetwork, NodeRecord } from "./records/records.ts";
import type { ManagerCaller, ManagerRoute } from "./rpc/manager-route.ts";
import type { NodeRpc } from "./rpc/node-rpc.ts";

/** Dependencies available to a feature on a manager. */
export interface ManagerDeps {
  /** The cluster store. Plain reads may be stale, while transactions see all commits. */
  readonly store: Store;
  readonly clock: Clock;
  readonly random: Random;
  /** Tracks which nodes have reported their addresses. Allocation waits for these reports. */
  readonly addressReports: AddressReports;
  /** Without quorum, the store holds only the last known state. */
  readonly hasQuorum: () => boolean;
  /** Runs a transaction that may create networks, whose subnets then avoid the nodes' current routes. */
  withCurrentRoutes<T>(transact: (createNetwork: CreateNetwork) => Promise<T>): Promise<T>;
}

/** Context for a request from a node whose certificate has been verified. */
export interface NodeRequest {
  readonly manager: ManagerDeps;
  /** The calling node. */
  readonly node: Id;
}

/** An RPC that a feature serves to nodes. */
export type NodeRoute<Body = unknown, Result = unknown> = ManagerRoute<NodeRequest, Body, Result>;

/** Identity function that type-checks `run` against the route's schemas. */
export function nodeRoute<Body = undefined, Result = void>(
  route: NodeRoute<Body, Result>,
): NodeRoute<Body, Result> {
  return route;
}

/** A job that runs on the leader. Leaders can briefly overlap, so decisions must be transactional. */
export interface LeaderJob extends JobSchedule {
  /** Identifies a failing job in logs and `weft doctor`. */
  readonly name: string;
  /** A change to any of these tables wakes the job early. */
  readonly watches?: readonly AnyTable[];
  run(job: Pick<Job, "runAgainIn">): Promise<unknown>;
}

/** Dependencies available to a feature on every node. */
export interface NodeDeps {
  readonly records: NodeRecords;
  readonly managers: ManagerCaller;
  readonly controller: Controller;
  /** For background work that must not delay the node's updates. */
  readonly jobs: Jobs;
  /** Returns the error that kept a cluster network from being set up on this host, if any. */
  readonly networkError: (network: Id) => unknown;
}

/** A per-node job. Runs every few seconds, and after each record change once networks are set up. */
export interface NodeJob {
  /** Identifies a failing job in logs and `weft doctor`. */
  readonly name: string;
  run(): Promise<unknown>;
}

/** The endpoints that one node announces on one network. */
export interface EndpointClaims {
  /** The claims are checked again when a record read with `get` changes, or `node`'s shutdown notice does. */
  readonly records: Pick<NodeRecords, "get" | "shutdownNotices">;
  readonly node: NodeRecord;
  readonly network: Id;
  readonly endpoints: readonly RemoteRecord[];
  /** The node's previously accepted endpoints. */
  readonly previous: readonly RemoteRecord[];
  /** Reports an endpoint that contradicts the managers' records. */
  readonly reject: (endpoint: RemoteRecord, reason: string) => void;
}

/** Hooks for extending the cluster. Most features only need tables, routes, jobs and `watchRecords`. */
export interface ClusterFeature {
  readonly tables: readonly AnyTable[];
  readonly routes?: readonly NodeRoute[];
  /** Called on becoming the leader. When leadership is lost, the jobs stop and `signal` fires. */
  leaderJobs?(manager: ManagerDeps, signal: AbortSignal, nodeRpc: NodeRpc): readonly LeaderJob[];
  /** Called when a manager opens the store. Returns a cleanup function to run when it closes. */
  watchRecords?(manager: ManagerDeps): Unsubscribe | undefined;
  /** Called when the host starts running as a cluster node. */
  nodeJobs?(node: NodeDeps): readonly NodeJob[];

  /** Throws NETWORK_HAS_ENDPOINTS if the feature is still using the network. */
  checkNetworkRemoval?(reader: StoreReader, network: ClusterNetwork): void;
  /** Whether a node may use the static addresses reserved for `owner`; see `pinAddresses`. */
  mayUseFixed?(reader: StoreReader, node: Id, owner: Id): boolean;
  /** Validates a remote node's endpoints against the feature's records and returns those accepted. */
  checkClaims?(claims: EndpointClaims): readonly RemoteRecord[];
  /** Called when the leader itself shuts down, because no other manager may be left to react. */
  stepDown?(manager: ManagerDeps, reason: ShutdownNotice["Reason"]): Promise<void>;
  /** Cleans up when the host leaves the cluster. Runs before its networks are removed. */
  leave?(controller: Controller): Promise<void>;
}
