import { type Unsubscribe, unprintable, WeftError } from "../../../core/index.ts";
import { retransmitLimit } from "../broadcast-queue.ts";
import type { Cluster, ClusterDelegate, Member } from "../cluster.ts";
import type { GossipEnv } from "../environment.ts";
import type { NetworkDbCounters } from "./counters.ts";
import { type DatabaseParts, startParts } from "./database-parts.ts";
import { DbState } from "./db-state.ts";
import { LocalNetwork } from "./local-network.ts";
import type { AttachmentRecord } from "./messages.ts";
import { defaultOptions, type NetworkDbOptions } from "./options.ts";
import type { TableChange, WatchFilter } from "./watchers.ts";
import { encodeMessage } from "./wire/codec.ts";

/** An entry of a table. Callers must not modify `value`. */
export interface TableEntry {
  readonly key: string;
  readonly value: Uint8Array;
  /** The node that wrote the entry last. */
  readonly owner: string;
}

/** A node of the cluster, with its state in the database. */
export interface DatabaseNode {
  readonly name: string;
  readonly state: "active" | "failed" | "left";
}

/** The state of a network that this node is on. */
export interface NetworkStatus {
  readonly network: string;
  /** Number of entries, including tombstones and the hidden entries of failed nodes. */
  readonly entries: number;
  /** Number of messages that wait to be gossiped. */
  readonly queued: number;
  /** Whether this node has exchanged entries with another member since it joined the network. */
  readonly hasSynced: boolean;
}

/** Shortest time between two announcements of a network because other nodes join the cluster, in ms. */
const joinAnnouncementGap = 5000;
/**
 * Largest number of networks of other nodes in a push/pull. With ids and names of 64 characters they take 9 MB. A push/pull
 * of more than 20 MiB would be refused, and with it the exchange of members.
 */
const maxOthersInState = 65_536;
/** Number of nodes that get the leave message directly, in addition to gossip. */
const directLeaveMessages = 8;

/**
 * A database of tables that the nodes of a cluster share by gossip. It speaks the protocol of libnetwork's
 * NetworkDB. Each table belongs to one network. Every member of the network holds all of its entries, and only
 * members receive them. docs/internals/networkdb.md describes the guarantees.
 *
 * The database is the delegate of the membership layer: create it, pass it to the membership layer, then call
 * {@link NetworkDb.start}.
 */
export class NetworkDb implements ClusterDelegate {
  readonly #environment: GossipEnv;
  readonly #options: NetworkDbOptions;
  /** Set once the database is started. */
  #started: DatabaseParts | undefined;

  constructor(environment: GossipEnv, options: Partial<NetworkDbOptions> = {}) {
    this.#environment = environment;
    this.#options = { ...defaultOptions, ...options };
  }

  /** Starts to gossip in `cluster`. Throws GOSSIP_ALREADY_STARTED when the database was started before. */
  start(cluster: Cluster): void {
    if (this.#started !== undefined)
      throw new WeftError(
        "GOSSIP_ALREADY_STARTED",
        "the network database was started before: create a new one",
      );
    this.#started = startParts(new DbState(this.#environment, this.#options, cluster));
  }

  /**
   * Announces that this node leaves the cluster, so that the other nodes drop its entries at once. The membership
   * layer spreads the announcement. Afterwards, let the membership layer leave the cluster, then call {@link stop}.
   */
  leave(): void {
    const { state, nodeEvents, dissemination } = this.#parts;
    state.isLeaving = true;
    const message = nodeEvents.announce("leave");
    const others = state.cluster.members().filter(({ name }) => name !== state.self);
    for (const member of state.sample(others, directLeaveMessages)) dissemination.sendPacket(member, message);
  }

  /** Stops all gossip at once, without telling other nodes. The entries stay readable. */
  stop(): void {
    this.#started?.periodicTasks.close();
    this.#started?.dissemination.stop();
    this.#started?.bulkSyncs.stop();
  }

  /**
   * Joins a network. Resolves shortly after the first member has sent its entries. Also resolves when there is no
   * other member or when none answers; the database then tries again later. Never rejects. Throws
   * INVALID_TABLE_ENTRY when the id is empty, too long or has control characters.
   */
  joinNetwork(network: string): Promise<void> {
    const { state, networkEvents, bulkSyncs } = this.#parts;
    const known = state.networks.get(network);
    if (known !== undefined) return known.joining;
    this.#checkName("network id", network, state.options.maxNameLength);
    const local = new LocalNetwork(network, state.now(), state.options);
    state.networks.set(network, local);
    networkEvents.announce(network, "join");
    local.joining = bulkSyncs.syncNewNetwork(local);
    return local.joining;
  }

  /**
   * Leaves a network. The other members drop this node's entries. This node drops all entries of the network and
   * reports them to watchers as deleted. Throws TABLE_NETWORK_NOT_JOINED.
   */
  leaveNetwork(network: string): void {
    const { state, networkEvents } = this.#parts;
    const { tables } = this.#network(network);
    state.networks.delete(network);
    networkEvents.announce(network, "leave");
    for (const [entryKey, entry] of tables.all())
      state.watchers.changed({ network, ...entryKey }, state.visibleToWatchers(entry), undefined);
  }

  /**
   * Creates an entry. Throws TABLE_ENTRY_EXISTS when the key has an entry, even if another node owns it. An entry
   * of a failed node does not count. Also throws TABLE_NETWORK_NOT_JOINED, INVALID_TABLE_ENTRY and TABLE_FULL.
   */
  create(network: string, table: string, key: string, value: Uint8Array): void {
    const { state, tableEvents } = this.#parts;
    const local = this.#network(network);
    this.#checkEntry(table, key, value);
    const known = local.tables.get(table, key);
    if (known !== undefined && state.isVisible(known))
      throw new WeftError(
        "TABLE_ENTRY_EXISTS",
        `table ${table} of network ${network} already has an entry ${key}`,
      );
    const owned = local.tables.countOf(state.self);
    if (owned >= state.options.maxEntries)
      throw new WeftError("TABLE_FULL", `network ${network} is full: this node has ${owned} entries on it`);
    tableEvents.write(local, { table, key }, "create", value.slice());
  }

  /**
   * Replaces the value of an entry and makes this node the entry's owner. Throws TABLE_ENTRY_NOT_FOUND,
   * TABLE_NETWORK_NOT_JOINED and INVALID_TABLE_ENTRY.
   */
  update(network: string, table: string, key: string, value: Uint8Array): void {
    this.#checkEntry(table, key, value);
    const { local } = this.#existing(network, table, key);
    this.#parts.tableEvents.write(local, { table, key }, "update", value.slice());
  }

  /** Deletes an entry, even if another node owns it. Throws TABLE_ENTRY_NOT_FOUND and TABLE_NETWORK_NOT_JOINED. */
  delete(network: string, table: string, key: string): void {
    const { local, value } = this.#existing(network, table, key);
    this.#parts.tableEvents.write(local, { table, key }, "delete", value);
  }

  /**
   * Returns an entry of any owner, or undefined when there is no entry or its owner has failed. Throws
   * TABLE_NETWORK_NOT_JOINED.
   */
  get(network: string, table: string, key: string): TableEntry | undefined {
    const entry = this.#network(network).tables.get(table, key);
    if (entry === undefined || !this.#parts.state.isVisible(entry)) return undefined;
    return { key, value: entry.value, owner: entry.owner };
  }

  /** Returns the entries of one table, without those of failed nodes. Throws TABLE_NETWORK_NOT_JOINED. */
  list(network: string, table: string): TableEntry[] {
    const { state } = this.#parts;
    const found: TableEntry[] = [];
    for (const [key, entry] of this.#network(network).tables.list(table))
      if (state.isVisible(entry)) found.push({ key, value: entry.value, owner: entry.owner });
    return found;
  }

  /**
   * Returns the names of a network's tables, including tables that hold only tombstones. Throws
   * TABLE_NETWORK_NOT_JOINED.
   */
  tables(network: string): readonly string[] {
    return this.#network(network).tables.names();
  }

  /**
   * Calls `listener` for each change to the entries of other nodes. Existing entries are reported first, as
   * created. When a node fails, its entries are reported as deleted; when it returns, as created. Entries of this
   * node are not reported. When this node overwrites an entry of another node, that entry is reported as deleted.
   * Errors that `listener` throws are logged.
   */
  watch(filter: WatchFilter, listener: (change: TableChange) => void): Unsubscribe {
    const { state } = this.#parts;
    const present: TableChange[] = [];
    for (const [network, { tables }] of state.networks)
      if (filter.network === undefined || filter.network === network)
        for (const [{ table, key }, entry] of tables.all()) {
          const seen = state.visibleToWatchers(entry);
          if (seen === undefined || (filter.table !== undefined && filter.table !== table)) continue;
          const { owner, value } = seen;
          present.push({ change: "created", network, table, key, owner, value, previous: undefined });
        }
    return state.watchers.watch(filter, listener, present);
  }

  /** Returns the ids of the networks that this node is on. */
  networks(): readonly string[] {
    return [...this.#parts.state.networks.keys()];
  }

  /** Returns the active nodes on a network, including this node. This node need not be on the network. */
  members(network: string): readonly string[] {
    return this.#parts.state.nodes.activeOn(network).map(({ name }) => name);
  }

  /** Whether this node has joined a network, but none of the other members has sent its entries yet. */
  isWaiting(network: string): boolean {
    const { state } = this.#parts;
    const local = state.networks.get(network);
    return local !== undefined && !local.hasSynced && state.nodes.activeOn(network).length > 1;
  }

  /** Returns all nodes of the cluster, including nodes that failed or left and are still remembered. */
  nodes(): readonly DatabaseNode[] {
    return [...this.#parts.state.nodes.all()].map(({ name, state }) => ({ name, state }));
  }

  /** Returns the state of one node, or undefined if the database does not know it. */
  stateOf(node: string): DatabaseNode["state"] | undefined {
    return this.#parts.state.nodes.get(node)?.state;
  }

  /** Returns the state of each network that this node is on. */
  status(): readonly NetworkStatus[] {
    return [...this.#parts.state.networks.values()].map(({ id, tables, queued, hasSynced }) => ({
      network: id,
      entries: tables.size,
      queued,
      hasSynced,
    }));
  }

  counters(): Readonly<NetworkDbCounters> {
    return this.#parts.state.counters.snapshot();
  }

  /** Empty, as in libnetwork (moby: daemon/libnetwork/networkdb/delegate.go, NodeMeta). */
  meta(): Uint8Array {
    return new Uint8Array();
  }

  received(bytes: Uint8Array): void {
    if (bytes.length > 0) this.#started?.messageReceiver.receive(bytes);
  }

  broadcasts(overhead: number, limit: number): readonly Uint8Array[] {
    if (this.#started === undefined) return [];
    const { clusterQueue, options, cluster } = this.#started.state;
    if (clusterQueue.size === 0) return [];
    const maxTransmits = retransmitLimit(options.retransmitMultiplier, cluster.members().length);
    return clusterQueue.takeRound({ overhead, limit }, maxTransmits);
  }

  localState(join: boolean): Uint8Array {
    // A push/pull message announces its sender as present. That would undo this node's leave message.
    if (this.#started === undefined || this.#started.state.isLeaving) return new Uint8Array();
    const { state, networkEvents } = this.#started;
    // Announces the networks again with newer times: after a partition or a restart, the other side may hold
    // outdated information about this node. Many nodes may join at the same time, so each network waits a while.
    if (join) networkEvents.announceAll(joinAnnouncementGap);
    const own: AttachmentRecord[] = [];
    const others: AttachmentRecord[] = [];
    for (const one of state.nodes.attachments()) (one.node === state.self ? own : others).push(one);
    // The other side needs all networks of this node. Of many others, it gets different ones each time.
    const some = others.length > maxOthersInState ? state.sample(others, maxOthersInState) : others;
    const attachments = [...own, ...some];
    return encodeMessage({ kind: "push-pull", time: state.networkClock.time, node: state.self, attachments });
  }

  mergeState(bytes: Uint8Array, _join: boolean): void {
    if (bytes.length > 0) this.#started?.messageReceiver.merge(bytes);
  }

  joined(member: Member): void {
    this.#started?.nodeEvents.joined(member);
  }

  gone(member: Member): void {
    this.#started?.nodeEvents.gone(member);
  }

  updated(member: Member): void {
    this.#started?.nodeEvents.updated(member);
  }

  get #parts(): DatabaseParts {
    if (this.#started === undefined)
      throw new WeftError("DATABASE_NOT_RUNNING", "the network database is not started: call start first");
    return this.#started;
  }

  #network(id: string): LocalNetwork {
    const local = this.#parts.state.networks.get(id);
    if (local !== undefined) return local;
    throw new WeftError(
      "TABLE_NETWORK_NOT_JOINED",
      `this node is not on network ${id}: call joinNetwork first`,
    );
  }

  #existing(network: string, table: string, key: string) {
    const local = this.#network(network);
    const entry = local.tables.get(table, key);
    if (entry !== undefined && this.#parts.state.isVisible(entry)) return { local, value: entry.value };
    throw new WeftError("TABLE_ENTRY_NOT_FOUND", `table ${table} of network ${network} has no entry ${key}`);
  }

  #checkEntry(table: string, key: string, value: Uint8Array): void {
    this.#checkName("table name", table, this.#options.maxNameLength);
    this.#checkName("key", key, this.#options.maxKeyLength);
    if (value.length > this.#options.maxValueBytes)
      throw new WeftError(
        "INVALID_TABLE_ENTRY",
        `value of ${value.length} bytes: it can have at most ${this.#options.maxValueBytes}`,
      );
  }

  #checkName(what: string, text: string, maxLength: number): void {
    if (text.length === 0 || text.length > maxLength || unprintable.test(text))
      throw new WeftError(
        "INVALID_TABLE_ENTRY",
        `invalid ${what} ${JSON.stringify(text)}: it must have 1 to ${maxLength} characters and no control characters`,
      );
  }
}
