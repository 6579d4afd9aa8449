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

/** What one look at the nodes needs besides the records. */
export interface WatchFacts {
  /** This manager's node. */
  readonly own: Id;
  readonly hasQuorum: boolean;
  /** Only the leader records what it finds. The others look too, so that a new leader need not begin anew. */
  readonly leads: boolean;
  readonly probes: HostProbes;
}

/** A node without recent heartbeats. Times are in ms of the monotonic clock. */
interface SilentNode extends HostSigns, Pick<NodeRecord, "id" | "address"> {
  readonly heard: number;
  /** Whether its daemon has said goodbye. */
  readonly isAway: boolean;
  /** Whether the node has said nothing since the cluster was restored. */
  readonly isUnheard: boolean;
}

/** The time between two looks, in ms. */
export const watchEveryMs = 500;
/** After a longer time between two looks, in ms, this manager itself has stood still. */
const stalledMs = 2500;
/** How many hosts one look probes, in about 50 ms. With thousands of probes, a manager would have no time to hear their nodes again. */
const probesPerLook = 100;

/** Knows when a manager last heard each node, and decides which nodes are disconnected or down. */
export class NodeWatch {
  readonly #store: Store;
  readonly #clock: Pick<Clock, "monotonic">;
  /** When each node was last heard by any manager. All times are in ms of the monotonic clock. */
  readonly #heard = new Map<Id, number>();
  /** When each node was last away or down. */
  readonly #excused = new Map<Id, number>();
  readonly #firstSeen = new Map<Id, number>();
  /** When the silence of the nodes last said nothing about them, because this manager could not hear. */
  #deaf = Number.NEGATIVE_INFINITY;
  /** The heartbeat timeout at the last look, in ms. */
  #timeout = 0;
  #lastLook = Number.NEGATIVE_INFINITY;
  /** When this manager could last hear others. */
  #lastHearing = Number.NEGATIVE_INFINITY;

  constructor(store: Store, clock: Pick<Clock, "monotonic">) {
    this.#store = store;
    this.#clock = clock;
  }

  /** Notes that a node has spoken to this manager. */
  hear(node: Id): void {
    this.#heard.set(node, this.#clock.monotonic());
  }

  /** Whether any manager has heard a node within the heartbeat timeout. */
  hears(node: Id): boolean {
    return this.#clock.monotonic() - this.#lastHeard(node) < this.#timeout;
  }

  /** Returns when each node was last heard, here or at other managers: two managers may reach each other only through this one. */
  heard(): HeardNodes {
    const now = this.#clock.monotonic();
    return Array.from(this.#heard, ([Node, time]) => ({ Node, Ago: now - time }));
  }

  /**
   * Takes the {@link heard} of another manager. `asked` is when the question was sent, in ms of the monotonic clock. Counted from
   * the answer, a heartbeat would become younger each time the managers pass it on.
   */
  hearOf(nodes: HeardNodes, asked = this.#clock.monotonic()): void {
    for (const { Node, Ago } of nodes) this.#heard.set(Node, Math.max(asked - Ago, this.#lastHeard(Node)));
  }

  /** Looks at all nodes, and records the changes. It has to be called every {@link watchEveryMs}. Throws the store's errors. */
  async look(facts: WatchFacts): Promise<void> {
    const changes = [...this.#judgeAll(facts)].filter(
      ([id, status]) => !deepEqual(status, silenceTable.get(this.#store, id)),
    );
    if (!facts.leads || changes.length === 0) return;
    await this.#store.transact((transaction) => {
      for (const [id, status] of changes) {
        if (status === undefined || !nodeTable.has(transaction, id)) silenceTable.delete(transaction, id);
        else silenceTable.put(transaction, id, status);
        // No node shall learn the names of a dead host's containers from its goodbye.
        if (status?.state === "down" && goodbyeTable.get(transaction, id)?.Reason === "restart")
          goodbyeTable.delete(transaction, id);
      }
    });
  }

  /** Returns the status of each node that is silent, and undefined for each that is heard. Nodes that are down stay so until then. */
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
    // If several nodes fall silent at once and nobody is left, this manager is more likely cut off than they are dead.
    // Nodes that it has not heard since a restore have not fallen silent: their loss is why the user has restored.
    const fallenSilent = silent.filter(({ isUnheard }) => !isUnheard);
    const doubtsItself =
      !hearsOthers && fallenSilent.length > 1 && now - this.#lastHearing < times.restartGrace;
    // After a shorter timeout was set, the nodes first have to hear of it.
    if (doubtsItself || hasStalled || !hasQuorum || times.heartbeatTimeout < this.#timeout) this.#deaf = now;
    this.#timeout = times.heartbeatTimeout;
    for (const node of silent) {
      const status = this.#judge(node, times, now, doubtsItself);
      if (status !== undefined) verdicts.set(node.id, hearsOthers ? status : { ...status, isDoubtful: true });
    }
    return verdicts;
  }

  /**
   * Probes the hosts of silent nodes. Many hosts take turns, and the one that has waited longest comes first. A late look probes more of
   * them, so that each has its turn about four times within the heartbeat timeout.
   */
  #probe(silent: readonly SilentNode[], probes: HostProbes, sinceLastLookMs: number): void {
    const { times, gossipPort: port } = fabricIn(this.#store);
    const share = sinceLastLookMs / (times.heartbeatTimeout / 4);
    const count = Math.max(probesPerLook, Math.ceil(share * silent.length));
    for (const { id, address } of silent.toSorted((a, b) => a.sent - b.sent).slice(0, count))
      probes.probe(id, { address, port });
  }

  /** Returns a silent node's status, or undefined if it stays as it is. */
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
    // Nobody has started a crashed daemon again, so nobody will look after its tasks.
    // A daemon that fell silent while this manager could not hear may have said goodbye in vain.
    // The time counts from the first refusal: the daemon may have run until then, behind a cut.
    if (!isAway && isOverdue(refusedSince) && heard > this.#deaf) return nodeStatus("daemon-crashed");
    if (now - heard > restartGrace) return nodeStatus("grace-expired");
    if (isAway || isUnheard) return undefined;
    return nodeStatus(isOverdue(accepted) ? "daemon-exited" : "no-heartbeat");
  }

  #lastHeard(node: Id): number {
    return this.#heard.get(node) ?? Number.NEGATIVE_INFINITY;
  }
}
