import type { Member } from "../cluster.ts";
import { socketAddressText } from "../transport/index.ts";
import type { DbState } from "./db-state.ts";
import type { NodeEvent } from "./messages.ts";
import type { NetworkEvents } from "./network-events.ts";
import type { NodeRecord } from "./nodes.ts";
import type { TableEvents } from "./table-events.ts";
import { encodeMessage } from "./wire/codec.ts";

/**
 * How long the membership layer may still report a node as alive after the node's leave message, in ms. After that,
 * the node counts as active again.
 */
const leaveGracePeriod = 30_000;

/** Tracks the nodes of the cluster, by the reports of the membership layer and by the nodes' own announcements. */
export class NodeEvents {
  readonly #state: DbState;
  readonly #tableEvents: TableEvents;
  readonly #networkEvents: NetworkEvents;
  readonly #nodeReturned: (node: string) => void;

  /** @param nodeReturned called with the name of each node that returns after a failure. */
  constructor(
    state: DbState,
    tableEvents: TableEvents,
    networkEvents: NetworkEvents,
    nodeReturned: (node: string) => void,
  ) {
    this.#state = state;
    this.#tableEvents = tableEvents;
    this.#networkEvents = networkEvents;
    this.#nodeReturned = nodeReturned;
  }

  /** Announces this node to the cluster, or its departure. Returns the encoded message. Its time is later than `after`. */
  announce(change: NodeEvent["change"], after = 0): Uint8Array {
    const { networkClock, self } = this.#state;
    const time = Math.max(networkClock.increment(), after + 1);
    const message = encodeMessage({ kind: "node", change, time, node: self });
    this.#state.broadcast(self, message);
    return message;
  }

  /** Handles a node that the membership layer reports as present, for the first time or again. */
  joined(member: Member): void {
    if (member.name === this.#state.self) return;
    const record =
      this.#state.nodes.get(member.name) ?? this.#state.nodes.add(member.name, this.#state.now());
    const isBack = record.state === "failed";
    this.#updateAddress(record, member);
    this.#activate(record);
    if (isBack) this.#nodeReturned(record.name);
  }

  /** Handles a change of a node's address or meta. */
  updated(member: Member): void {
    const record = this.#state.nodes.get(member.name);
    if (record !== undefined && member.name !== this.#state.self) this.#updateAddress(record, member);
  }

  /** Handles a node that the membership layer lost, or that left. */
  gone({ name, state }: Member): void {
    const record = this.#state.nodes.get(name);
    if (record === undefined || name === this.#state.self) return;
    if (state === "left") this.#leave(record);
    else this.#fail(record);
    // Another node counted as failed because the lost node had appeared at its address. If the other node is alive,
    // it counts as active again.
    for (const other of this.#state.nodes.all())
      if (other.replacedBy === name && this.#isAlive(other)) this.#activate(other);
  }

  /** Applies a node's announcement about itself, and passes it on if it changes the node's state. */
  handle(event: NodeEvent): void {
    const { networkClock, counters, nodes, self } = this.#state;
    const { node, time, change } = event;
    const record = nodes.get(node);
    if (!networkClock.accepts(time)) counters.refuse("time-out-of-range", { node, time });
    else if (node === self) this.#handleOwn(event);
    else if (record === undefined) counters.refuse("unknown-node", { node });
    else if (record.time >= time) counters.stale++;
    else {
      networkClock.witness(time);
      record.time = time;
      if (change === "leave" ? !this.#leave(record) : !this.#rejoin(record)) return;
      counters.applied++;
      this.#state.broadcast(node, encodeMessage(event));
    }
  }

  /** Drops the entries of nodes that failed long ago, and forgets expired nodes and attachments. */
  reap(now: number): void {
    const { nodes, options, networks } = this.#state;
    for (const record of nodes.all()) {
      nodes.reapAttachments(record, now);
      const age = now - record.since;
      if (record.name === this.#state.self || record.state === "active") continue;
      if (record.state === "left" && age > leaveGracePeriod && this.#isAlive(record)) this.#activate(record);
      else if (record.state === "failed" && age > options.tombstoneTime && !record.isEmptied) {
        record.isEmptied = true;
        for (const network of networks.keys()) this.#tableEvents.dropEntriesOf(network, record.name);
      } else if (age > this.#memory(record) && !this.#isAlive(record)) nodes.forget(record);
    }
  }

  /**
   * Returns how long a lost node is remembered, in ms. One that was replaced at its address hardly returns, and a host that
   * restarts again and again would leave many of them.
   */
  #memory({ replacedBy }: NodeRecord): number {
    const { nodeTime, tombstoneTime } = this.#state.options;
    return replacedBy === undefined ? nodeTime : tombstoneTime;
  }

  /**
   * Records the address of a node. Any other node at the same address counts as failed: it was probably restarted
   * under a new name, as libnetwork does at each start (moby: daemon/libnetwork/networkdb/networkdb.go,
   * DefaultConfig).
   */
  #updateAddress(record: NodeRecord, member: Member): void {
    const socketAddress = socketAddressText(member);
    if (record.socketAddress === socketAddress) return;
    for (const other of this.#state.nodes.move(record, socketAddress)) {
      if (other.name === this.#state.self) continue;
      this.#fail(other);
      if (other.state === "failed") other.replacedBy = record.name;
    }
  }

  #rejoin(record: NodeRecord): boolean {
    if (record.state !== "left" || !this.#isAlive(record)) return false;
    this.#activate(record);
    return true;
  }

  #activate(record: NodeRecord): void {
    const { state } = record;
    record.replacedBy = undefined;
    if (state === "active") return;
    this.#change(record, "active");
    if (state === "failed") this.#tableEvents.notifyVisibility(record.name, true);
  }

  #fail(record: NodeRecord): void {
    if (record.state !== "active") return;
    this.#change(record, "failed");
    this.#tableEvents.notifyVisibility(record.name, false);
  }

  /** Returns false when the node had left before. */
  #leave(record: NodeRecord): boolean {
    if (record.state === "left") return false;
    for (const network of this.#state.networks.keys()) this.#tableEvents.dropEntriesOf(network, record.name);
    this.#state.nodes.detachAll(record);
    this.#change(record, "left");
    return true;
  }

  #change(record: NodeRecord, state: NodeRecord["state"]): void {
    record.state = state;
    record.isEmptied = false;
    record.since = this.#state.now();
  }

  #isAlive({ name }: NodeRecord): boolean {
    return this.#state.cluster.member(name)?.state === "alive";
  }

  /**
   * Refutes a message that claims that this node has left. Nodes that believed the claim also forgot the networks
   * of this node, so this node announces its networks again.
   */
  #handleOwn({ change, time }: NodeEvent): void {
    const own = this.#state.nodes.get(this.#state.self);
    const isReached = this.#state.networkClock.witness(time);
    if (change !== "leave" || this.#state.isLeaving || own === undefined || own.time >= time) return;
    if (!this.#state.mayRefute({ time })) return;
    if (isReached) own.time = time; // a higher time would silence all later corrections
    this.announce("join", time);
    this.#networkEvents.announceAll();
  }
}
