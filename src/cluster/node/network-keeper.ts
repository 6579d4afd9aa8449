import type { Network, NetworkOptions } from "../../cnm/index.ts";
import { type Id, type Job, type Jobs, WeftError } from "../../core/index.ts";
import { mtuProblem, overlayOption } from "../../drivers/index.ts";
import { type ClusterNetwork, mtuBetween, networkTable, retiredTable } from "../manager/records.ts";
import { mostReleased } from "../protocol.ts";
import { clusterIpam, networkOption } from "./node-ipam.ts";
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
    return this.#networkJobs.get(network)?.failure;
  }

  /** Creates the networks of the cluster on this host, and deletes those that were removed. Never rejects. */
  async keepNetworks(): Promise<void> {
    const { records, controller } = this.#init;
    const { own, fabric, networks } = records;
    if (fabric === undefined || own === undefined) return;
    const desired = new Set(networks.map(({ id }) => id));
    const present = controller.networks().filter(({ driver }) => driver === "overlay");
    const presentIds = new Set(present.map(({ id }) => id));
    this.#forgetJobs((id) => !desired.has(id) && !presentIds.has(id));
    for (const network of present.filter(({ id }) => !desired.has(id)))
      await this.#jobOf(network).attempt(() => this.#delete(network));
    await this.#recallJob.attempt(() => this.#followRecalls());
    for (const overlay of networks)
      await this.#jobOf(overlay).attempt(async () => {
        if (!presentIds.has(overlay.id) && records.all(networkTable).has(overlay.id))
          await controller.createNetwork("overlay", overlay.name, networkOptions(overlay));
      });
    // A network on too narrow a path still works for small packets, and wherever the path is wide. So it is created anyway.
    await this.#mtuJob.attempt(() => {
      const [problem] = narrowOverlays(records);
      if (problem !== undefined) throw new WeftError("INVALID_OPTION", problem);
    });
  }

  /** Returns networks that were removed by force, and of which this node has nothing left although the managers do not know it. */
  released(): Id[] {
    const { records, controller } = this.#init;
    const { own, addresses } = records;
    const retired = Array.from(records.all(retiredTable).values(), ({ id }) => id);
    if (own === undefined || retired.length === 0) return [];
    const here = new Set(controller.networks().map(({ id }) => id));
    return retired.filter((id) => !here.has(id) && addresses.holds(own.id, id)).slice(0, mostReleased);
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
    }
  }

  /** Gives back the spare addresses that the managers have called back. After an error, the next call tries again. */
  async #followRecalls(): Promise<void> {
    for (const overlay of this.#init.records.networks) {
      const { id, recalls } = overlay;
      if (recalls !== (this.#recalls.get(id) ?? recalls)) await this.#init.overlay.recall(overlay);
      this.#recalls.set(id, recalls);
    }
  }
}

function networkOptions({ id, vni, internal, subnets, options, labels }: ClusterNetwork) {
  return {
    id,
    internal,
    labels,
    attachable: true,
    ipv4: subnets.some(({ family }) => family === 4),
    ipv6: subnets.some(({ family }) => family === 6),
    options: { ...options, [overlayOption.vni]: String(vni) },
    ipam: {
      driver: clusterIpam,
      options: { [networkOption]: id },
      subnets: subnets.map(({ subnet }) => ({ subnet })),
    },
  } satisfies NetworkOptions;
}

/** Says for each overlay network why the way between the nodes is too narrow for it. */
export function narrowOverlays({ own, nodes, networks }: NodeRecords): string[] {
  if (own === undefined) return [];
  const underlay = { vtep: own.vtep, mtu: mtuBetween(nodes) };
  return networks.flatMap((overlay) => {
    const problem = mtuProblem(networkOptions(overlay), underlay);
    return problem === undefined ? [] : `network ${overlay.name} may lose large packets: ${problem}`;
  });
}
