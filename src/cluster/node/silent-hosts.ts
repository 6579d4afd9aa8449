import type { Clock, Id } from "../../core/index.ts";
import type { HostProbes } from "../host-probes.ts";
import type { NodeRecord } from "../manager/records.ts";
import type { NodeRecords } from "./node-records.ts";

/** After this time without an answer to probes, in ms, a host counts as dead. Gossip needs longer to give a node up. */
const deadMs = 3000;

/**
 * Finds out whether the containers of nodes that gossip does not hear still answer. The kernel carries packets without the
 * daemon, and any node can forge the news that another one is dead.
 */
export class SilentHosts {
  readonly #init: { readonly records: NodeRecords; readonly clock: Clock; readonly probes: HostProbes };
  /** Since when each node is silent, in ms of the monotonic clock. */
  #since = new Map<Id, number>();
  #dead = new Set<Id>();

  constructor(init: { readonly records: NodeRecords; readonly clock: Clock; readonly probes: HostProbes }) {
    this.#init = init;
  }

  /** Whether a silent node's host does not answer, or its daemon has been away for too long. It stays so until gossip hears the node. */
  isDead(node: Id): boolean {
    return this.#dead.has(node);
  }

  /** Probes the hosts of all nodes that are silent now. Returns whether {@link isDead} has become true for one. */
  look(silent: readonly NodeRecord[]): boolean {
    const { records, clock, probes } = this.#init;
    const { fabric } = records;
    if (fabric === undefined) return false;
    const now = clock.monotonic();
    const former = this.#dead;
    this.#since = new Map(silent.map(({ id }) => [id, this.#since.get(id) ?? now]));
    const isDead = ({ id, address }: NodeRecord) => {
      const since = this.#since.get(id) ?? now;
      if (former.has(id) || now - since > fabric.times.restartGrace) return true;
      return now - Math.max(since, probes.probe(id, { address, port: fabric.gossipPort }).answered) >= deadMs;
    };
    this.#dead = new Set(silent.filter(isDead).map(({ id }) => id));
    return [...this.#dead].some((id) => !former.has(id));
  }
}
