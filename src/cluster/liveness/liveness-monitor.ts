import { type Clock, deepEqual, type Id } from "../../core/index.ts";
import type { Store } from "../../core/store/index.ts";
import type { LastSeenNodes } from "../protocol.ts";
import { fabricIn } from "../records/cluster-records.ts";
import {
  type LivenessTimes,
  livenessTable,
  type NodeStatus,
  nodeStatus,
  shutdownNoticeTable,
  statusOf,
} from "../records/node-status.ts";
import { type NodeRecord, nodeTable } from "../records/records.ts";
import type { HostProbes, ProbeHistory } from "./host-probes.ts";

/** Inputs to one liveness check, other than the store. */
export interface LivenessInput {
  /** The local node's ID. */
  readonly self: Id;
  readonly hasQuorum: boolean;
  /**
   * Only the leader stores results. Followers run the check too, so that their timers are already running
   * after a failover.
   */
  readonly isLeader: boolean;
  readonly probes: HostProbes;
}

/** A node with no recent heartbeat. Times are in monotonic ms. */
interface SilentNode extends ProbeHistory, Pick<NodeRecord, "id" | "address"> {
  readonly lastSeen: number;
  /** Whether the daemon sent a shutdown notice. */
  readonly isStopped: boolean;
  /** Whether the node has yet to reconnect after a cluster restore. */
  readonly awaitsReconnect: boolean;
}

export const livenessIntervalMs = 500;
/** A longer gap between checks means that this manager itself stalled. */
const stalledMs = 2500;
/**
 * Number of probes per check, which take about 50 ms to send. Sending thousands would starve heartbeat
 * processing.
 */
const probesPerCheck = 100;

/** Tracks node heartbeats and marks nodes as disconnected or down. */
export class LivenessMonitor {
  readonly #store: Store;
  readonly #clock: Pick<Clock, "monotonic">;
  /** Each node's last contact with any manager. All times are in monotonic ms. */
  readonly #seenAt = new Map<Id, number>();
  /** When each node was last in the `away` or `down` state. */
  readonly #lastOffline = new Map<Id, number>();
  readonly #firstSeen = new Map<Id, number>();
  /** When this manager was last unable to receive heartbeats, such as during a stall or quorum loss. */
  #lastOutage = Number.NEGATIVE_INFINITY;
  /** The heartbeat timeout as of the last check, in ms. */
  #timeout = 0;
  #lastCheck = Number.NEGATIVE_INFINITY;
  /** When this manager last had contact with any other node. */
  #lastContact = Number.NEGATIVE_INFINITY;

  constructor(store: Store, clock: Pick<Clock, "monotonic">) {
    this.#store = store;
    this.#clock = clock;
  }

  /** Records that a node just contacted this manager. */
  markSeen(node: Id): void {
    this.#seenAt.set(node, this.#clock.monotonic());
  }

  /** Whether the node has contacted any manager within the heartbeat timeout. */
  isAlive(node: Id): boolean {
    return this.#clock.monotonic() - this.#lastSeenAt(node) < this.#timeout;
  }

  /**
   * Returns when each node was last seen. Includes contact with other managers, because two managers may only
   * be connected through this one.
   */
  lastSeen(): LastSeenNodes {
    const now = this.#clock.monotonic();
    return Array.from(this.#seenAt, ([Node, time]) => ({ Node, Ago: now - time }));
  }

  /**
   * Merges another manager's {@link lastSeen} response. `requestedAt` is when the request was sent, in
   * monotonic ms. Measuring from the response would make a heartbeat look newer each time it is relayed.
   */
  mergeLastSeen(nodes: LastSeenNodes, requestedAt = this.#clock.monotonic()): void {
    for (const { Node, Ago } of nodes)
      this.#seenAt.set(Node, Math.max(requestedAt - Ago, this.#lastSeenAt(Node)));
  }

  /** Checks all nodes and stores changes. Call every {@link livenessIntervalMs}. Throws store errors. */
  async check(input: LivenessInput): Promise<void> {
    const changes = [...this.#evaluateAll(input)].filter(
      ([id, status]) => !deepEqual(status, livenessTable.get(this.#store, id)),
    );
    if (!input.isLeader || changes.length === 0) return;
    await this.#store.transact((transaction) => {
      for (const [id, status] of changes) {
        if (status === undefined || !nodeTable.has(transaction, id)) livenessTable.delete(transaction, id);
        else livenessTable.put(transaction, id, status);
        // Delete a dead host's shutdown notice, or other nodes would keep resolving the containers listed in
        // it.
        if (status?.state === "down" && shutdownNoticeTable.get(transaction, id)?.Reason === "restart")
          shutdownNoticeTable.delete(transaction, id);
      }
    });
  }

  /**
   * Returns each silent node's status, and undefined for live ones. A down node stays down until it is seen
   * again.
   */
  #evaluateAll({ self, hasQuorum, probes }: LivenessInput): ReadonlyMap<Id, NodeStatus | undefined> {
    const now = this.#clock.monotonic();
    const { times } = fabricIn(this.#store);
    const nodes = nodeTable.list(this.#store).filter(({ id }) => id !== self);
    const verdicts = new Map<Id, NodeStatus | undefined>([[self, undefined]]);
    const silent: SilentNode[] = [];
    let hasContact = false;
    for (const { id, address } of nodes) {
      const { state, code } = statusOf(this.#store, id);
      if (!this.#firstSeen.has(id)) this.#firstSeen.set(id, now);
      if (now - this.#lastSeenAt(id) < times.heartbeatTimeout / 2) {
        verdicts.set(id, undefined);
        probes.clearRefused(id);
        hasContact = true;
      } else if (state !== "down") {
        const lastSeen = Math.max(this.#lastSeenAt(id), this.#firstSeen.get(id) ?? now);
        const signs = probes.historyOf(id);
        silent.push({
          ...signs,
          id,
          address,
          lastSeen,
          isStopped: state === "away",
          awaitsReconnect: code === "awaiting-reconnect",
        });
        hasContact ||= now - signs.answered < times.heartbeatTimeout / 2;
      }
      if (state === "away" || state === "down") this.#lastOffline.set(id, now); // its first heartbeat may go to another manager
    }

    const hasStalled = now - this.#lastCheck > stalledMs;
    this.#probe(silent, probes, hasStalled ? livenessIntervalMs : now - this.#lastCheck);
    this.#lastCheck = now;
    if (hasContact || hasStalled) this.#lastContact = now;
    // If all remaining nodes go silent together, this manager is probably the one that is partitioned. Ignore
    // nodes not seen since a restore, because they may really be gone.
    const newlySilent = silent.filter(({ awaitsReconnect }) => !awaitsReconnect);
    const mayBeIsolated =
      !hasContact && newlySilent.length > 1 && now - this.#lastContact < times.restartGrace;
    // If the timeout was shortened, give nodes time to pick up the new value.
    if (mayBeIsolated || hasStalled || !hasQuorum || times.heartbeatTimeout < this.#timeout)
      this.#lastOutage = now;
    this.#timeout = times.heartbeatTimeout;
    for (const node of silent) {
      const status = this.#evaluate(node, times, now, mayBeIsolated);
      if (status !== undefined) verdicts.set(node.id, hasContact ? status : { ...status, isDoubtful: true });
    }
    return verdicts;
  }

  /**
   * Probes the hosts of silent nodes, least recently probed first. A delayed check probes more hosts, so that
   * each is probed about four times per heartbeat timeout.
   */
  #probe(silent: readonly SilentNode[], probes: HostProbes, elapsedMs: number): void {
    const { times, gossipPort: port } = fabricIn(this.#store);
    const share = elapsedMs / (times.heartbeatTimeout / 4);
    const count = Math.max(probesPerCheck, Math.ceil(share * silent.length));
    for (const { id, address } of silent.toSorted((a, b) => a.sent - b.sent).slice(0, count))
      probes.probe(id, { address, port });
  }

  /** Returns a silent node's new status, or undefined if it is unchanged. */
  #evaluate(
    node: SilentNode,
    { heartbeatTimeout, restartGrace }: LivenessTimes,
    now: number,
    mayBeIsolated: boolean,
  ): NodeStatus | undefined {
    const { id, lastSeen, isStopped, awaitsReconnect, sent, answered, accepted, refusedSince } = node;
    const isOverdue = (...signs: readonly number[]) => now - Math.max(lastSeen, ...signs) > heartbeatTimeout;
    if (!isOverdue()) return undefined;
    if (mayBeIsolated) return nodeStatus("manager-isolated");
    const graceStart = isStopped
      ? this.#lastOutage
      : Math.max(this.#lastOutage, this.#lastOffline.get(id) ?? this.#lastOutage);
    if (!isOverdue(graceStart)) return undefined;
    const hasMissedProbe = sent > Math.max(lastSeen, answered);
    if (isOverdue(answered)) return hasMissedProbe ? nodeStatus("host-unreachable") : undefined;
    // The daemon crashed and was not restarted, so its tasks are unsupervised. Skip this if we could have
    // missed its shutdown notice. Measure from the first refused connection, since the daemon may have been
    // running behind a partition until then.
    if (!isStopped && isOverdue(refusedSince) && lastSeen > this.#lastOutage)
      return nodeStatus("daemon-crashed");
    if (now - lastSeen > restartGrace) return nodeStatus("grace-expired");
    if (isStopped || awaitsReconnect) return undefined;
    return nodeStatus(isOverdue(accepted) ? "daemon-exited" : "no-heartbeat");
  }

  #lastSeenAt(node: Id): number {
    return this.#seenAt.get(node) ?? Number.NEGATIVE_INFINITY;
  }
}
