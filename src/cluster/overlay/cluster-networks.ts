import { type Id, messageOf, WeftError } from "../../core/index.ts";
import type { Controller, RemoteRecord } from "../../network/cnm/index.ts";
import type { ClusterNetworkRequest } from "../ipam/network-request.ts";
import { mtuProblemIn } from "../ipam/subnets.ts";
import type { Manager } from "../manager/manager.ts";
import type { Session } from "../node/session.ts";
import { type NodeRecords, notInCluster } from "../records/node-records.ts";
import { type ClusterNetwork, networkTable } from "../records/records.ts";
import { completeRequest } from "./complete-request.ts";
import type { NodeOverlay } from "./node-overlay.ts";

/** An endpoint on a cluster network, with its node's hostname and gossip liveness. */
export type NodeEndpoint = RemoteRecord & { readonly hostname: string; readonly isAlive: boolean };

/** A cluster network that could not be created on this host. */
export interface AbsentNetwork {
  readonly network: ClusterNetwork;
  readonly reason: string;
  /** Whether the cause is a missing config-only network, parent interface or plugin on this host. */
  readonly needsSetup: boolean;
}

export interface ClusterNetworksInit {
  readonly node: {
    readonly manager: Manager;
    readonly records: NodeRecords;
    readonly overlay: NodeOverlay;
    readonly isFollowing: boolean;
    isAlive(node: Id): boolean;
  };
  /** Both return undefined while this host is not in a cluster. */
  readonly session: () => Session | undefined;
  readonly controller: () => Controller | undefined;
}

export class ClusterNetworks {
  readonly #init: ClusterNetworksInit;

  constructor(init: ClusterNetworksInit) {
    this.#init = init;
  }

  /** Whether this host is in a cluster. */
  get isJoined(): boolean {
    return this.#init.session() !== undefined;
  }

  /**
   * Creates a cluster network and waits until it exists locally, unless this host is missing a prerequisite.
   * Throws NOT_A_MANAGER or any error from Manager.createNetwork() or Controller.createNetwork(), in which
   * case the network is rolled back.
   */
  async create(
    request: ClusterNetworkRequest,
  ): Promise<{ readonly id: Id; readonly warning: string | undefined }> {
    const { manager, records } = this.#init.node;
    const [session, controller] = [this.#joined, this.#init.controller()];
    const network = await manager.createNetwork(
      controller ? await completeRequest(controller, request) : request,
    );
    const { id, name } = network;
    // The new network may reuse the subnet of one whose removal hasn't reached this node's records yet.
    for (const removed of records.networks.filter((one) => !networkTable.get(manager.store, one.id)))
      await records.applyNetwork(removed.id, undefined);
    await records.applyNetwork(id, network);
    await session.update();
    await session.networks.settled(id);
    const [problem, missing] = [session.networks.failureOf(id), session.networks.setupErrorOf(id)];
    if (problem === undefined) return { id, warning: mtuProblemIn(manager.store, request) };
    if (missing !== undefined)
      return { id, warning: `network ${name} is not available on this node: ${missing.message}` };
    await manager.removeNetwork(id);
    await records.applyNetwork(id, undefined);
    throw problem;
  }

  /** Removes a cluster network. Throws NOT_A_MANAGER or any error from Manager.removeNetwork(). */
  async remove(id: Id, { force = false } = {}): Promise<void> {
    const session = this.#joined;
    await this.#init.node.manager.removeNetwork(id, { force });
    await this.#init.node.records.applyNetwork(id, undefined);
    await session.networks.settled(id);
    await session.update();
  }

  record(id: Id): ClusterNetwork | undefined {
    return this.#init.node.records.networks.find((network) => network.id === id);
  }

  /** Returns the cluster's networks that could not be created on this host. */
  absent(): readonly AbsentNetwork[] {
    const controller = this.#init.session()?.networks;
    return this.#init.node.records.networks.flatMap((network) => {
      const failure = controller?.failureOf(network.id);
      return failure === undefined
        ? []
        : {
            network,
            reason: messageOf(failure),
            needsSetup: failure === controller?.setupErrorOf(network.id),
          };
    });
  }

  /**
   * Waits until this host has applied the cluster's network records. Throws if a network in `names` could not
   * be created. Other plugin networks may still be pending on return.
   */
  async catchUp(names: readonly string[] = []): Promise<void> {
    const session = this.#joined;
    await session.update();
    for (const { id } of this.#init.node.records.networks.filter(({ name }) => names.includes(name))) {
      await session.networks.settled(id);
      const failure = session.networks.failureOf(id);
      if (failure !== undefined) throw failure;
    }
  }

  /** Lists a network's endpoints on all reachable nodes. Throws MANAGER_UNREACHABLE. */
  async endpoints(network: Id): Promise<readonly NodeEndpoint[]> {
    const { node, session } = this.#init;
    const all = await node.overlay.withSubscription(network, () => session()?.remotes.all(network) ?? []);
    if (!node.records.isSubscribed(network) && !node.isFollowing)
      throw new WeftError(
        "MANAGER_UNREACHABLE",
        "cannot list the network's endpoints because no manager is reachable. Try from a node that has a container on the network",
      );
    return all
      .filter(({ names }) => names.length > 0)
      .map((endpoint) => ({
        ...endpoint,
        hostname: node.records.node(endpoint.node)?.hostname ?? endpoint.node,
        isAlive: node.isAlive(endpoint.node),
      }));
  }

  get #joined(): Session {
    const session = this.#init.session();
    if (session === undefined) throw notInCluster();
    return session;
  }
}
