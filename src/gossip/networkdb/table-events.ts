import { unprintable } from "../../core/index.ts";
import type { Refusal } from "./counters.ts";
import type { DbState } from "./db-state.ts";
import type { Dissemination } from "./dissemination.ts";
import type { LocalNetwork } from "./local-network.ts";
import type { TableEvent } from "./messages.ts";
import { maxQueuedFromSync } from "./options.ts";
import { compareVersions, type Entry, type EntryKey, eventOf, isTombstone } from "./tables.ts";
import { encodeMessage } from "./wire/codec.ts";

/** How long a tombstone that arrives with no time left is kept, in ms. Its sender was about to forget it. */
const minTombstoneTime = 60_000;

/** Writes the entries of this node, and applies the table events of other nodes. */
export class TableEvents {
  readonly #state: DbState;
  readonly #dissemination: Dissemination;

  constructor(state: DbState, dissemination: Dissemination) {
    this.#state = state;
    this.#dissemination = dissemination;
  }

  /** Writes an entry as this node, and sends it to some members without waiting for the next gossip round. */
  write(network: LocalNetwork, entryKey: EntryKey, change: TableEvent["change"], value: Uint8Array): void {
    const now = this.#state.now();
    const reapAt = change === "delete" ? now + this.#state.options.tombstoneTime : undefined;
    const entry = { owner: this.#state.self, time: this.#state.tableClock.increment(), value, reapAt };
    this.#replace(network, entryKey, network.tables.get(entryKey.table, entryKey.key), entry);
    const event = eventOf({ network: network.id, ...entryKey }, entry, now);
    if (event === undefined) return;
    const message = encodeMessage(reapAt === undefined ? { ...event, change } : event);
    if (!network.queue("own", entryKey.table, entryKey.key, message)) this.#state.counters.queueOverflows++;
    this.#dissemination.sendSoon(network);
  }

  /**
   * Applies a received table event, and passes it on if it is new. `message` is the encoded event; the caller may
   * reuse its buffer after this call. `fromSync` says that the event arrived in a bulk sync.
   */
  handle(event: TableEvent, message: Uint8Array, fromSync: boolean): void {
    const refusal = this.#refusalOf(event);
    const network = this.#state.networks.get(event.network);
    if (refusal !== undefined || network === undefined) {
      const { network: id, node, time } = event;
      this.#state.counters.refuse(refusal ?? "unknown-network", { network: id, node, time });
      return;
    }
    const { table, key } = event;
    const known = network.tables.get(table, key);
    if (event.node === this.#state.self) this.#handleOwn(network, event, known);
    else if (this.#apply(network, event, known) && this.#shouldForward(network, event, known, fromSync)) {
      if (!network.queue("received", table, key, message.slice())) this.#state.counters.queueOverflows++;
      if (!fromSync) this.#dissemination.sendSoon(network);
    }
  }

  /** Reports the entries of a node to watchers: as created when the node returns, as deleted when it fails. */
  notifyVisibility(owner: string, isVisible: boolean): void {
    for (const { id, tables } of this.#state.networks.values()) {
      if (!tables.hasOwner(owner)) continue;
      for (const [entryKey, entry] of tables.all())
        if (entry.owner === owner && !isTombstone(entry)) {
          const [before, after] = isVisible ? [undefined, entry] : [entry, undefined];
          this.#state.watchers.changed({ network: id, ...entryKey }, before, after);
        }
    }
  }

  /**
   * Drops the entries of a node that is no longer on the network. Its tombstones stay, so that older messages
   * cannot bring deleted entries back.
   */
  dropEntriesOf(networkId: string, owner: string): void {
    const network = this.#state.networks.get(networkId);
    if (network === undefined || !network.tables.hasOwner(owner)) return;
    for (const [{ table, key }, entry] of network.tables.all()) {
      if (entry.owner !== owner || isTombstone(entry)) continue;
      const before = this.#state.visibleToWatchers(entry);
      network.tables.remove(table, key);
      this.#state.watchers.changed({ network: networkId, table, key }, before, undefined);
    }
  }

  /** Returns the reason to refuse an event, or undefined. */
  #refusalOf(event: TableEvent): Refusal | undefined {
    const { nodes, networks, options, self, tableClock } = this.#state;
    const isTooLong =
      event.table.length > options.maxNameLength ||
      event.key.length > options.maxKeyLength ||
      event.value.length > options.maxValueBytes;
    if (isTooLong) return "too-long";
    if (unprintable.test(event.table) || unprintable.test(event.key)) return "invalid-name";
    if (!tableClock.witness(event.time)) return "time-out-of-range";
    if (!networks.has(event.network)) return "unknown-network";
    if (event.node === self) return undefined;
    if (!nodes.isOn(event.node, event.network)) return "owner-not-attached";
    const owner = nodes.get(event.node);
    // The entries of a node that failed long ago were dropped. The node sends them again when it returns.
    const isLost = owner?.state === "failed" && this.#state.now() - owner.since > options.tombstoneTime;
    return isLost ? "owner-failed" : undefined;
  }

  /** Stores the entry of an event if it is newer than the known version. Returns whether it was stored. */
  #apply(network: LocalNetwork, event: TableEvent, known: Entry | undefined): boolean {
    const { counters, options } = this.#state;
    const entry = this.#entryOf(event);
    if (known !== undefined) {
      const isTie = known.time === entry.time && known.owner !== entry.owner;
      if (isTie) counters.ties++;
      if (compareVersions(entry, known) <= 0) {
        counters.stale++;
        // Of two versions with the same time, libnetwork keeps the one that arrived first. All nodes agree once
        // this node writes its version again with a later time.
        if (isTie && known.owner === this.#state.self) this.#rewrite(network, event, known);
        return false;
      }
    } else if (
      network.tables.size >= options.maxEntries ||
      !options.hasRoomFor(entry.owner, network.tables.countOf(entry.owner), network.tables.size)
    ) {
      counters.refuse("tables-full", { network: network.id, entries: network.tables.size });
      return false;
    }
    this.#replace(network, event, known, { ...entry, value: event.value.slice() });
    counters.applied++;
    return true;
  }

  /**
   * Handles an event about an entry of this node. If the event is newer than the known version, it dates from
   * before this node's restart, or its sender missed a deletion. This node decides about its own entries, so it
   * writes the correct version again.
   */
  #handleOwn(network: LocalNetwork, event: TableEvent, known: Entry | undefined): void {
    const entry = this.#entryOf(event);
    if (known !== undefined && compareVersions(entry, known) <= 0) {
      this.#state.counters.stale++;
      return;
    }
    const isOwn = known?.owner === this.#state.self;
    if (isOwn && isTombstone(known) === isTombstone(entry) && Buffer.compare(known.value, entry.value) === 0)
      network.tables.set(event.table, event.key, { ...known, time: entry.time });
    else if (isOwn) this.#rewrite(network, event, known);
    else if (isTombstone(entry))
      this.#replace(network, event, known, { ...entry, value: event.value.slice() });
    else this.#rewrite(network, event, { value: event.value.slice(), reapAt: 0 });
  }

  /**
   * Writes an entry of this node again, with a time later than all known ones. Deletes the entry if `reapAt` is
   * set.
   */
  #rewrite(network: LocalNetwork, entryKey: EntryKey, entry: Pick<Entry, "value" | "reapAt">): void {
    if (!this.#state.mayRefute({ network: network.id })) return;
    const change = entry.reapAt === undefined ? "update" : "delete";
    this.write(network, { table: entryKey.table, key: entryKey.key }, change, entry.value);
  }

  #replace(network: LocalNetwork, { table, key }: EntryKey, known: Entry | undefined, entry: Entry): void {
    const before = this.#state.visibleToWatchers(known);
    network.tables.set(table, key, entry);
    this.#state.watchers.changed(
      { network: network.id, table, key },
      before,
      this.#state.visibleToWatchers(entry),
    );
  }

  /** Converts an event to an entry. The value is still a view of the message. */
  #entryOf(event: TableEvent): Entry {
    const { nodes, options } = this.#state;
    // Reuses the string of the node's record: the entries of an owner then share one copy of the name.
    const owner = nodes.get(event.node)?.name ?? event.node;
    const { time, value, change, residualSeconds } = event;
    const left = residualSeconds > 0 ? residualSeconds * 1000 : minTombstoneTime;
    const reapAt = this.#state.now() + Math.min(left, options.tombstoneTime);
    return { owner, time, value, reapAt: change === "delete" ? reapAt : undefined };
  }

  /**
   * Whether to pass an event on. While many messages wait, events from a bulk sync are not passed on: most other
   * members receive them by their own bulk syncs.
   */
  #shouldForward(
    network: LocalNetwork,
    event: TableEvent,
    known: Entry | undefined,
    fromSync: boolean,
  ): boolean {
    if (network.isSyncing || (fromSync && network.queued > maxQueuedFromSync)) return false;
    if (known !== undefined || event.change !== "delete") return true;
    // The deletion of an unknown entry is passed on only from a bulk sync, and only while the tombstone is young.
    // Otherwise it could circulate forever.
    return fromSync && event.residualSeconds * 1000 > this.#state.options.tombstoneTime / 6;
  }
}
