import type { Network, NetworkOptions } from "../../cnm/index.ts";
import { compact, type Id, isWeftError, type Job, type Jobs, WeftError } from "../../core/index.ts";
import { mtuProblem, overlayOption } from "../../drivers/index.ts";
import {
  type ClusterNetwork,
  mtuBetween,
  networkTable,
  ownDrivers,
  poolsOf,
  retiredTable,
} from "../manager/records.ts";
import { mostReleased } from "../protocol.ts";
import { clusterNetworksOf } from "./leaving.ts";
import { clusterIpam, poolIdOf } from "./node-ipam.ts";
import type { NodeRecords } from "./node-records.ts";
import type { RemoteEndpointsInit } from "./remote-endpoints.ts";

/** The parts of a node that {@link NetworkKeeper} uses. */
export interface NetworkKeeperInit extends Pick<RemoteEndpointsInit, "records" | "controller" | "overlay"> {
  readonly jobs: Jobs;
}

/** Gives this host's controller the networks of the cluster. */
export class NetworkKeeper {
  readonly #init: NetworkKeeperInit;
  /** How often the managers have called back the spare addresses of each network, as far as this node has followed. */
  readonly #recalls = new Map<Id, number>();
  readonly #networkJobs = new Map<Id, Job>();
  /** Why this host is not equipped for a network. Not every node has to be, so no job fails. */
  readonly #unequipped = new Map<Id, WeftError>();
  /** The creations that go on in the background, because a plugin can take long to answer. */
  readonly #creations = new Map<Id, Promise<unknown>>();
  readonly #recallJob: Job;
  readonly #mtuJob: Job;

  constructor(init: NetworkKeeperInit) {
    this.#init = init;
    this.#recallJob = init.jobs.add("spare addresses");
    this.#mtuJob = init.jobs.add("packet sizes");
    // After a restart, the node keeps its spare addresses: a node that still lacks addresses calls them back again.
    for (const { id, recalls } of init.records.networks) this.#recalls.set(id, recalls);
  }

  /** Returns why this host lacks a network of the cluster, or still has a removed one. Undefined if all is well. */
  failureOf(network: Id): unknown {
    return this.#networkJobs.get(network)?.failure ?? this.#unequipped.get(network);
  }

  /** Returns what this host lacks for a network: its configuration network, its parent or its plugin. */
  lackOf(network: Id): WeftError | undefined {
    return this.#unequipped.get(network);
  }

  /** Resolves when the creation of a network on this host has succeeded or failed. */
  async settled(network: Id): Promise<void> {
    await this.#creations.get(network);
  }

  /** Creates the networks of the cluster on this host, and deletes those that were removed. Never rejects. */
  async keepNetworks(): Promise<void> {
    const { records, controller } = this.#init;
    const { own, fabric, networks } = records;
    if (fabric === undefined || own === undefined) return;
    const desired = new Set(networks.map(({ id }) => id));
    const creating = new Set(this.#creations.keys()); // one that ends below is still not in `present`
    const present = clusterNetworksOf(controller).filter(({ id }) => !creating.has(id));
    const presentIds = new Set(present.map(({ id }) => id));
    this.#forgetJobs((id) => !desired.has(id) && !presentIds.has(id) && !creating.has(id));
    for (const network of present.filter(({ id }) => !desired.has(id)))
      await this.#jobOf(network).attempt(() => this.#delete(network));
    await this.#recallJob.attempt(() => this.#followRecalls());
    for (const network of networks) {
      const { id, driver } = network;
      if (creating.has(id)) continue;
      const creation = this.#jobOf(network).attempt(() => presentIds.has(id) || this.#create(network));
      if (ownDrivers.includes(driver)) await creation;
      else
        this.#creations.set(
          id,
          creation.finally(() => this.#creations.delete(id)),
        );
    }
    // A network on too narrow a path still works for small packets, and wherever the path is wide. So it is created anyway.
    await this.#mtuJob.attempt(() => {
      const [problem] = narrowOverlays(records);
      if (problem !== undefined) throw new WeftError("INVALID_OPTION", problem);
    });
  }

  /** Returns networks that were removed while this node had addresses, and of which this node has nothing left although the managers do not know it. */
  released(): Id[] {
    const { records, controller } = this.#init;
    const { own, addresses } = records;
    const retired = Array.from(records.all(retiredTable).values(), ({ id }) => id);
    if (own === undefined || retired.length === 0) return [];
    const here = new Set(controller.networks().map(({ id }) => id));
    return retired.filter((id) => !here.has(id) && addresses.holds(own.id, id)).slice(0, mostReleased);
  }

  async #create(network: ClusterNetwork): Promise<void> {
    const { records, controller } = this.#init;
    const { id, name, driver } = network;
    if (!records.all(networkTable).has(id)) return;
    try {
      // As with Docker, a plugin knows the hosts before its first network.
      if (!ownDrivers.includes(driver))
        await controller.drivers.discover(records.hosts, [await controller.drivers.network(driver)]);
      await controller.createNetwork(driver, name, networkOptions(network));
      this.#unequipped.delete(id);
    } catch (error) {
      const lack = asLack(network, error);
      if (lack === undefined) this.#unequipped.delete(id);
      else this.#unequipped.set(id, lack);
      if (lack === undefined) throw error;
    }
  }

  async #delete(network: Network): Promise<void> {
    // The operator has removed the network by force, and another network may wait for its name.
    if (this.#init.records.all(retiredTable).has(network.id))
      for (const endpoint of network.endpoints()) await endpoint.delete({ force: true });
    if (network.joined)
      throw new WeftError(
        "NETWORK_HAS_ENDPOINTS",
        `the cluster no longer has network ${network.name}, as after a restore: remove or disconnect its containers on this host`,
      );
    await network.delete();
  }

  #jobOf({ id, name }: Pick<ClusterNetwork, "id" | "name">): Job {
    const job = this.#networkJobs.get(id) ?? this.#init.jobs.add(`network ${name}`);
    this.#networkJobs.set(id, job);
    return job;
  }

  #forgetJobs(isGone: (network: Id) => boolean): void {
    for (const [id, job] of this.#networkJobs) {
      if (!isGone(id)) continue;
      job.succeed();
      this.#networkJobs.delete(id);
      this.#unequipped.delete(id);
    }
  }

  /** Gives back the spare addresses that the managers have called back. After an error, the next call tries again. */
  async #followRecalls(): Promise<void> {
    for (const network of this.#init.records.networks) {
      const { id, recalls } = network;
      if (recalls !== (this.#recalls.get(id) ?? recalls)) await this.#init.overlay.recall(network);
      this.#recalls.set(id, recalls);
    }
  }
}

/** Returns an error with advice if it says that this host is not equipped for a network. */
function asLack({ configFrom }: ClusterNetwork, cause: unknown): WeftError | undefined {
  if (isWeftError(cause, "DRIVER_NOT_FOUND") || isWeftError(cause, "PARENT_MISSING")) return cause;
  if (!isWeftError(cause, "NETWORK_NOT_FOUND")) return undefined;
  const advice = `create it on this node, such as by weft network create --config-only -o parent=eth0 ${configFrom}`;
  return new WeftError(cause.code, `${cause.message}: ${advice}`, { cause });
}

function networkOptions(network: ClusterNetwork) {
  const { id, vni, internal, subnets, options, labels, configFrom } = network;
  return {
    id,
    internal,
    labels,
    attachable: true,
    ipv4: subnets.some(({ family }) => family === 4),
    ipv6: subnets.some(({ family }) => family === 6),
    options: vni === undefined ? options : { ...options, [overlayOption.vni]: String(vni) },
    ...compact({ configFrom }),
    ipam: { driver: clusterIpam },
    pools: poolsOf(network).map((pool) => ({
      ...pool,
      // A bridge would take the auxiliary address DefaultGatewayIPv4 as its containers' gateway, and each host has its own.
      ...(network.driver === "overlay" && { auxAddresses: {} }),
      poolId: poolIdOf(id, pool.pool),
      data: {},
      leases: [],
    })),
  } satisfies NetworkOptions;
}

/** Says for each overlay network why the way between the nodes is too narrow for it. */
export function narrowOverlays({ own, nodes, networks }: NodeRecords): string[] {
  if (own === undefined) return [];
  const underlay = { vtep: own.vtep, mtu: mtuBetween(nodes) };
  return networks
    .filter(({ driver }) => driver === "overlay")
    .flatMap((overlay) => {
      const problem = mtuProblem(networkOptions(overlay), underlay);
      return problem === undefined ? [] : `network ${overlay.name} may lose large packets: ${problem}`;
    });
}
