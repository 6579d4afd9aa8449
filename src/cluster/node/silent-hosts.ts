import type { Controller } from "../../cnm/index.ts";
import type { Clock, Id } from "../../core/index.ts";
import type { HostProbes } from "../host-probes.ts";
import type { NodeRecord } from "../manager/records.ts";
import type { NodeRecords } from "./node-records.ts";

/** The parts of a node that {@link SilentHosts} uses. */
export interface SilentHostsInit {
  readonly records: Pick<NodeRecords, "fabric" | "goodbyes" | "networks">;
  readonly controller: Pick<Controller, "remotes">;
  readonly clock: Pick<Clock, "monotonic">;
  readonly probes: Pick<HostProbes, "probe">;
}

/** After this time without a sign of life, in ms, a host's containers count as dead. Gossip needs longer to give a node up. */
const deadMs = 3000;
/** How many containers of a host are probed. One that answers is enough. */
const mostProbed = 3;

/**
 * Finds out whether the containers of nodes that gossip does not hear still answer. The kernel carries packets without the
 * daemon, and any node can forge the news that another one is dead.
 */
export class SilentHosts {
  readonly #init: SilentHostsInit;
  /** Since when each node is silent, in ms of the monotonic clock. */
  #since = new Map<Id, number>();
  #dead = new Set<Id>();

  constructor(init: SilentHostsInit) {
    this.#init = init;
  }

  /** Whether a silent node's containers do not answer, or its daemon has been away for too long. It stays so until gossip hears the node. */
  isDead(node: Id): boolean {
    return this.#dead.has(node);
  }

  /** Probes the hosts of all nodes that are silent now. Returns whether {@link isDead} has become true for one. */
  look(silent: readonly NodeRecord[]): boolean {
    const { records, clock } = this.#init;
    const { fabric } = records;
    if (fabric === undefined) return false;
    const now = clock.monotonic();
    const former = this.#dead;
    this.#since = new Map(silent.map(({ id }) => [id, this.#since.get(id) ?? now]));
    const isDead = (node: NodeRecord) => {
      const since = this.#since.get(node.id) ?? now;
      if (former.has(node.id) || now - since > fabric.times.restartGrace) return true;
      return now - Math.max(since, this.#lastSign(node, fabric.gossipPort)) >= deadMs;
    };
    this.#dead = new Set(silent.filter(isDead).map(({ id }) => id));
    return [...this.#dead].some((id) => !former.has(id));
  }

  /** Probes a node, and returns when there was last a sign that its containers run, in ms of the monotonic clock. */
  #lastSign({ id, address }: NodeRecord, port: number): number {
    const { records, controller, probes } = this.#init;
    const { answered, accepted } = probes.probe(id, { address, port });
    if (answered === accepted || records.goodbyes.get(id)?.Reason === "restart") return answered;
    // The daemon has ended without a word, or the host has restarted without weft. Only a container can tell, through the tunnel.
    const containers = records.networks
      .toSorted((a, b) => Number(b.driver === "overlay") - Number(a.driver === "overlay")) // the host may have no way into the others
      .flatMap((network) => controller.remotes(network.id))
      .filter(({ node, names }) => node === id && names.length > 0)
      .flatMap(({ addresses }) => addresses.slice(0, 1))
      .slice(0, mostProbed);
    const signs = containers.map(
      (container, i) => probes.probe(`${id} ${i}`, { address: container, port }).answered,
    );
    return Math.max(accepted, Math.min(answered, Math.max(...signs)));
  }
}
