import { type Clock, deepEqual, type Id } from "../../core/index.ts";
import type { Store } from "../../store/index.ts";
import type { HostProbes, HostSigns } from "../host-probes.ts";
import type { HeardNodes } from "../protocol.ts";
import { fabricIn } from "./cluster-records.ts";
import {
  goodbyeTable,
  type LivenessTimes,
  type NodeStatus,
  nodeStatus,
  silenceTable,
  statusOf,
} from "./node-status.ts";
import { type NodeRecord, nodeTable } from "./records.ts";

/** Inputs to one liveness check, other than the store. */
export interface WatchFacts {
  /** The local node's ID. */
  readonly own: Id;
  readonly hasQuorum: boolean;
  /** Only the leader stores results. Followers also check, so failover doesn't reset the timers. */
  readonly leads: boolean;
  readonly probes: HostProbes;
}

/** A node with no recent heartbeat. Times are in monotonic ms. */
interface SilentNode extends HostSigns, Pick<NodeRecord, "id" | "address"> {
  readonly heard: number;
  /** Whether the daemon sent a shutdown notice. */
  readonly isAway: boolean;
  /** Whether the node has yet to reconnect after a cluster restore. */
  readonly isUnheard: boolean;
}

/** Interval between liveness checks. */
export const watchEveryMs = 500;
/** A longer gap between checks means that this manager itself stalled. */
const stalledMs = 2500;
/** Probes per check (about 50 ms). Sending thousands would starve heartbeat processing. */
const probesPerLook = 100;

/** Tracks node heartbeats and marks nodes as disconnected or down. */
export class NodeWatch {
  readonly #store: Store;
  readonly #clock: Pick<Clock, "monotonic">;
  /** Each node's last contact with any manager. All times are in monotonic ms. */
  readonly #heard = new Map<Id, number>();
  /** When each node was last away or down. */
  readonly #excused = new Map<Id, number>();
  readonly #firstSeen = new Map<Id, number>();
  /** The last time that missed heartbeats could have been this manager's own fault. */
  #deaf = Number.NEGATIVE_INFINITY;
  /** The heartbeat timeout as of the last check, in ms. */
  #timeout = 0;
  #lastLook = Number.NEGATIVE_INFINITY;
  /** When this manager last had contact with any other node. */
  #lastHearing = Number.NEGATIVE_INFINITY;

  constructor(store: Store, clock: Pick<Clock, "monotonic">) {
    this.#store = store;
    this.#clock = clock;
  }

  /** Records that a node just contacted this manager. */
  hear(node: Id): void {
    this.#heard.set(node, this.#clock.monotonic());
  }

  /** Whether the node has contacted any manager within the heartbeat timeout. */
  hears(node: Id): boolean {
    return this.#clock.monotonic() - this.#lastHeard(node) < this.#timeout;
  }

  /**
   * Returns when each node was last seen. Includes contact with other managers, because two managers may only
   * be connected through this one.
   */
  heard(): HeardNodes {
    const now = this.#clock.monotonic();
    return Array.from(this.#heard, ([Node, time]) => ({ Node, Ago: now - time }));
  }

  /**
   * Merges another manager's {@link heard} response. `asked` is when the request was sent, in monotonic ms.
   * Measuring from the response would make a heartbeat look newer each time it is relayed.
   */
  hearOf(nodes: HeardNodes, asked = this.#clock.monotonic()): void {
    for (const { Node, Ago } of nodes) this.#heard.set(Node, Math.max(asked - Ago, this.#lastHeard(Node)));
  }

  /** Checks all nodes and stores changes. Call every {@link watchEveryMs}. Throws store errors. */
  async look(facts: WatchFacts): Promise<void> {
    const changes = [...this.#judgeAll(facts)].filter(
      ([id, status]) => !deepEqual(status, silenceTable.get(this.#store, id)),
    );
    if (!facts.leads || changes.length === 0) return;
    await this.#store.transact((transaction) => {
      for (const [id, status] of changes) {
        if (status === undefined || !nodeTable.has(transaction, id)) silenceTable.delete(transaction, id);
        else silenceTable.put(transaction, id, status);
        // Drop the shutdown notice so that nodes don't learn a dead host's container names from it.
        if (status?.state === "down" && goodbyeTable.get(transaction, id)?.Reason === "restart")
          goodbyeTable.delete(transaction, id);
      }
    });
  }

  /**
   * Returns each silent node's status, and undefined for live ones. A down node stays down until it is seen
   * again.
   */
  #judgeAll({ own, hasQuorum, probes }: WatchFacts): ReadonlyMap<Id, NodeStatus | undefined> {
    const now = this.#clock.monotonic();
    const { times } = fabricIn(this.#store);
    const nodes = nodeTable.list(this.#store).filter(({ id }) => id !== own);
    const verdicts = new Map<Id, NodeStatus | undefined>([[own, undefined]]);
    const silent: SilentNode[] = [];
    let hearsOthers = false;
    for (const { id, address } of nodes) {
      const { state, code } = statusOf(this.#store, id);
      if (!this.#firstSeen.has(id)) this.#firstSeen.set(id, now);
      if (now - this.#lastHeard(id) < times.heartbeatTimeout / 2) {
        verdicts.set(id, undefined);
        probes.forgetRefusals(id);
        hearsOthers = true;
      } else if (state !== "down") {
        const heard = Math.max(this.#lastHeard(id), this.#firstSeen.get(id) ?? now);
        const signs = probes.signsOf(id);
        silent.push({
          ...signs,
          id,
          address,
          heard,
          isAway: state === "away",
          isUnheard: code === "awaiting-reconnect",
        });
        hearsOthers ||= now - signs.answered < times.heartbeatTimeout / 2;
      }
      if (state === "away" || state === "down") this.#excused.set(id, now); // its first heartbeat may go to another manager
    }

    const hasStalled = now - this.#lastLook > stalledMs;
    this.#probe(silent, probes, hasStalled ? watchEveryMs : now - this.#lastLook);
    this.#lastLook = now;
    if (hearsOthers || hasStalled) this.#lastHearing = now;
    // If several nodes go silent together and none is left, this manager is more likely partitioned than they
    // are dead. Nodes not seen since a restore don't count: losing them is probably why the user restored.
    const fallenSilent = silent.filter(({ isUnheard }) => !isUnheard);
    const doubtsItself =
      !hearsOthers && fallenSilent.length > 1 && now - this.#lastHearing < times.restartGrace;
    // If the timeout was shortened, give nodes time to pick up the new value.
    if (doubtsItself || hasStalled || !hasQuorum || times.heartbeatTimeout < this.#timeout) this.#deaf = now;
    this.#timeout = times.heartbeatTimeout;
    for (const node of silent) {
      const status = this.#judge(node, times, now, doubtsItself);
      if (status !== undefined) verdicts.set(node.id, hearsOthers ? status : { ...status, isDoubtful: true });
    }
    return verdicts;
  }

  /**
   * Probes the hosts of silent nodes, least recently probed first. A delayed check probes more hosts, so that
   * each is probed about four times per heartbeat timeout.
   */
  #probe(silent: readonly SilentNode[], probes: HostProbes, sinceLastLookMs: number): void {
    const { times, gossipPort: port } = fabricIn(this.#store);
    const share = sinceLastLookMs / (times.heartbeatTimeout / 4);
    const count = Math.max(probesPerLook, Math.ceil(share * silent.length));
    for (const { id, address } of silent.toSorted((a, b) => a.sent - b.sent).slice(0, count))
      probes.probe(id, { address, port });
  }

  /** Returns a silent node's new status, or undefined if it is unchanged. */
  #judge(
    node: SilentNode,
    { heartbeatTimeout, restartGrace }: LivenessTimes,
    now: number,
    doubtsItself: boolean,
  ): NodeStatus | undefined {
    const { id, heard, isAway, isUnheard, sent, answered, accepted, refusedSince } = node;
    const isOverdue = (...signs: readonly number[]) => now - Math.max(heard, ...signs) > heartbeatTimeout;
    if (!isOverdue()) return undefined;
    if (doubtsItself) return nodeStatus("manager-isolated");
    const excused = isAway ? this.#deaf : Math.max(this.#deaf, this.#excused.get(id) ?? this.#deaf);
    if (!isOverdue(excused)) return undefined;
    const hasMissedProbe = sent > Math.max(heard, answered);
    if (isOverdue(answered)) return hasMissedProbe ? nodeStatus("host-unreachable") : undefined;
    // The daemon crashed and was not restarted, so its tasks are unsupervised. Skip this if we could have
    // missed its shutdown notice. Measure from the first refused connection, since the daemon may have been
    // running behind a partition until then.
    if (!isAway && isOverdue(refusedSince) && heard > this.#deaf) return nodeStatus("daemon-crashed");
    if (now - heard > restartGrace) return nodeStatus("grace-expired");
    if (isAway || isUnheard) return undefined;
    return nodeStatus(isOverdue(accepted) ? "daemon-exited" : "no-heartbeat");
  }

  #lastHeard(node: Id): number {
    return this.#heard.get(node) ?? Number.NEGATIVE_INFINITY;
  }
}
