import type { Clock, Id } from "../../core/index.ts";
import type { Controller } from "../../network/cnm/index.ts";
import type { NodeRecords } from "../records/node-records.ts";
import type { NodeRecord } from "../records/records.ts";
import type { HostProbes } from "./host-probes.ts";

export interface SilentHostsInit {
  readonly records: Pick<NodeRecords, "fabric" | "shutdownNotices" | "networks">;
  readonly controller: Pick<Controller, "remotes">;
  readonly clock: Pick<Clock, "monotonic">;
  readonly probes: Pick<HostProbes, "probe">;
}

/** How long a host can miss probes before its containers count as dead. Shorter than gossip's timeout. */
const deadMs = 3000;
/** Maximum containers to probe per host. One reply is enough. */
const maxProbed = 3;

/**
 * Checks whether containers are still reachable on nodes that gossip has marked as failed. The kernel keeps
 * forwarding without the daemon, and any node can forge a failure report.
 */
export class SilentHosts {
  readonly #init: SilentHostsInit;
  /** When each node went silent, in monotonic ms. */
  #since = new Map<Id, number>();
  #dead = new Set<Id>();

  constructor(init: SilentHostsInit) {
    this.#init = init;
  }

  /**
   * Whether a node's containers are unreachable or its restart grace period has expired. Stays true until
   * gossip sees the node again.
   */
  isDead(node: Id): boolean {
    return this.#dead.has(node);
  }

  /** Probes the hosts of the `silent` nodes. Returns whether any was newly marked dead. */
  check(silent: readonly NodeRecord[]): boolean {
    const { records, clock } = this.#init;
    const { fabric } = records;
    if (fabric === undefined) return false;
    const now = clock.monotonic();
    const previous = this.#dead;
    this.#since = new Map(silent.map(({ id }) => [id, this.#since.get(id) ?? now]));
    const isDead = (node: NodeRecord) => {
      const since = this.#since.get(node.id) ?? now;
      if (previous.has(node.id) || now - since > fabric.times.restartGrace) return true;
      return now - Math.max(since, this.#lastAlive(node, fabric.gossipPort)) >= deadMs;
    };
    this.#dead = new Set(silent.filter(isDead).map(({ id }) => id));
    return [...this.#dead].some((id) => !previous.has(id));
  }

  /** Probes a node and returns when its containers last appeared alive, in monotonic ms. */
  #lastAlive({ id, address }: NodeRecord, port: number): number {
    const { records, controller, probes } = this.#init;
    const { answered, accepted } = probes.probe(id, { address, port });
    if (answered === accepted || records.shutdownNotices.get(id)?.Reason === "restart") return answered;
    // Either the daemon crashed or the host rebooted without weft. Probe containers to tell which.
    const containers = records.networks
      .toSorted((a, b) => Number(b.driver === "overlay") - Number(a.driver === "overlay")) // the host may have no route to the others
      .flatMap((network) => controller.remotes(network.id))
      .filter(({ node, names }) => node === id && names.length > 0)
      .flatMap(({ addresses }) => addresses.slice(0, 1))
      .slice(0, maxProbed);
    const replies = containers.map(
      (container, i) => probes.probe(`${id} ${i}`, { address: container, port }).answered,
    );
    return Math.max(accepted, Math.min(answered, Math.max(...replies)));
  }
}
