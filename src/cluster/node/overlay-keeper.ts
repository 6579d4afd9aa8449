import type { NetworkOptions } from "../../cnm/index.ts";
import { deepEqual, type Id, isId, messageOf } from "../../core/index.ts";
import { checkOverlayMtu, overlayOption } from "../../drivers/index.ts";
import { mtuBetween, type OverlayRecord } from "../manager/records.ts";
import { namingPart } from "../manager/services/put-stack.ts";
import { type ClosedPort, longestMessage, mostReleased, mostReports } from "../protocol.ts";
import type { Managers } from "./managers.ts";
import type { Problems } from "./problems.ts";
import type { RemoteEndpointsInit } from "./remote-endpoints.ts";
import { clusterIpam, networkOption } from "./reserve.ts";

/** The parts of a node that {@link OverlayKeeper} uses. */
export interface OverlayKeeperInit extends Pick<RemoteEndpointsInit, "records" | "controller" | "overlay"> {
  readonly managers: Managers;
  readonly problems: Problems;
}

/** Gives this host's controller the networks and services of the cluster. */
export class OverlayKeeper {
  readonly #init: OverlayKeeperInit;
  /** How often the managers have called back the spare addresses of each network, as far as this node has followed. */
  readonly #recalls = new Map<Id, number>();
  /** What this node has last told the managers. */
  #closedPorts: readonly ClosedPort[] | undefined;

  constructor(init: OverlayKeeperInit) {
    this.#init = init;
    // After a restart, the node keeps its spare addresses: a node that still lacks addresses calls them back again.
    for (const { id, recalls } of init.records.overlays) this.#recalls.set(id, recalls);
  }

  /** Gives the host the cluster's services, and tells the managers which of their ports stay closed here. */
  async keepServices(): Promise<void> {
    const { records, controller, problems } = this.#init;
    const closed = await controller.setServices(records.services);
    const ClosedPorts = closed.slice(0, mostReports).map(({ service, error }) => ({
      Service: service.id,
      Message: messageOf(problems.get(service.network) ?? error).slice(0, longestMessage),
    }));
    if (records.services.length === 0 || deepEqual(ClosedPorts, this.#closedPorts)) return;
    await this.#init.managers.ask((manager) => manager.reportTasks({ Tasks: [], ClosedPorts }));
    this.#closedPorts = ClosedPorts;
  }

  /** Creates the networks of the cluster on this host, and deletes those that were removed. */
  async keepNetworks(): Promise<void> {
    const { records, controller, problems } = this.#init;
    const own = records.own;
    if (records.fabric === undefined || own === undefined) return;
    const wanted = new Map(records.overlays.map((overlay) => [overlay.id, overlay]));
    const known = new Set<string>([...wanted.keys(), ...controller.networks().map(({ id }) => id)]);
    for (const what of problems.keys()) if (isId(what) && !known.has(what)) problems.delete(what);
    for (const network of controller.networks()) {
      if (network.driver !== "overlay" || wanted.delete(network.id)) continue;
      await problems.attempt(network.id, async () => {
        // The operator has removed the network by force, and another network may wait for its name.
        for (const endpoint of records.retired.has(network.id) ? network.endpoints() : [])
          await endpoint.delete({ force: true });
        await network.delete();
      });
    }
    await problems.attempt("spare addresses", () => this.#followRecalls());
    for (const overlay of records.overlays)
      await problems.attempt(overlay.id, async () => {
        if (wanted.has(overlay.id))
          await controller.createNetwork("overlay", overlay.name, networkOptions(overlay));
      });
    // A network on too narrow a path still works for small packets, and wherever the path is wide. So it is created anyway.
    await problems.attempt("packet sizes", async () => {
      const underlay = { vtep: own.vtep, mtu: mtuBetween(records.nodes) };
      for (const overlay of records.overlays)
        namingPart("network", overlay.name, () => checkOverlayMtu(networkOptions(overlay), underlay));
    });
  }

  /** Returns networks that were removed by force, and of which this node has nothing left although the managers do not know it. */
  released(): Id[] {
    const { records, controller } = this.#init;
    const { own, retired, addresses } = records;
    if (own === undefined || retired.size === 0) return [];
    const here = new Set(controller.networks().map(({ id }) => id));
    return [...retired].filter((id) => !here.has(id) && addresses.holds(own.id, id)).slice(0, mostReleased);
  }

  /** Gives back the spare addresses that the managers have called back. After an error, the next call tries again. */
  async #followRecalls(): Promise<void> {
    for (const overlay of this.#init.records.overlays) {
      const { id, recalls } = overlay;
      if (recalls !== (this.#recalls.get(id) ?? recalls)) await this.#init.overlay.recall(overlay);
      this.#recalls.set(id, recalls);
    }
  }
}

function networkOptions({ id, vni, internal, subnets, options, labels }: OverlayRecord) {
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
