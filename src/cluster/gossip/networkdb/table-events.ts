import { unprintable } from "../../../core/index.ts";
import { highestHonestTime } from "./bounded-clock.ts";
import type { Refusal } from "./counters.ts";
import type { DbState } from "./db-state.ts";
import type { Dissemination } from "./dissemination.ts";
import type { LocalNetwork } from "./local-network.ts";
import type { TableEvent } from "./messages.ts";
import { maxQueuedFromSync } from "./options.ts";
import { compareVersions, type Entry, type EntryKey, eventOf, isTombstone, saysTheSame } from "./tables.ts";
import { encodeMessage } from "./wire/codec.ts";

/** How long a tombstone that arrives with no time left is kept, in ms. Its sender was about to forget it. */
const minTombstoneTime = 60_000;
const noValue = new Uint8Array();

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
    const time = this.#state.tableClock.increment();
    const entry = { owner: this.#state.self, time, value: this.#keptValue(change, value), reapAt };
    const known = network.tables.get(entryKey.table, entryKey.key);
    this.#replace(network, entryKey, known, entry);
    if (known !== undefined && known.time >= time) this.#echo(network, entryKey, entry, known.time);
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
    // Nodes with too many tombstones would otherwise replace each other's in every bulk sync.
    if (fromSync && known === undefined && event.change === "delete" && network.tables.isFullOfTombstones)
      return;
    if (event.node === this.#state.self) this.#handleOwn(network, event, known);
    else if (!this.#state.tableClock.accepts(event.time)) this.#refuseTime(network, event, known);
    else if (this.#apply(network, event, known) && this.#shouldForward(network, event, known, fromSync)) {
      const value = this.#keptValue(event.change, event.value);
      const copy = value.length === event.value.length ? message.slice() : encodeMessage({ ...event, value });
      if (!network.queue("received", table, key, copy)) this.#state.counters.queueOverflows++;
      if (!fromSync) this.#dissemination.sendSoon(network);
    }
  }

  /** Reports the entries of a node to watchers: as created when the node returns, as deleted when it fails. */
  notifyVisibility(owner: string, isVisible: boolean): void {
    for (const { id, tables } of this.#state.networks.values()) {
      for (const [entryKey, entry] of tables.ownedBy(owner)) {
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
    if (network === undefined) return;
    for (const [{ table, key }, entry] of network.tables.ownedBy(owner)) {
      const before = this.#state.visibleToWatchers(entry);
      network.tables.remove(table, key);
      this.#state.watchers.changed({ network: networkId, table, key }, before, undefined);
    }
  }

  /** Returns the reason to refuse an event, or undefined. */
  #refusalOf(event: TableEvent): Refusal | undefined {
    const { nodes, networks, options, self } = this.#state;
    const isTooLong =
      event.table.length > options.maxNameLength ||
      event.key.length > options.maxKeyLength ||
      event.value.length > options.maxValueBytes;
    if (isTooLong) return "too-long";
    if (unprintable.test(event.table) || unprintable.test(event.key)) return "invalid-name";
    if (!options.acceptsTable(event.table)) return "unknown-table";
    if (!networks.has(event.network)) return "unknown-network";
    if (event.node === self) return undefined;
    if (!nodes.isOn(event.node, event.network)) return "owner-not-attached";
    const owner = nodes.get(event.node);
    // The entries of a node that failed long ago were dropped. The node sends them again when it returns.
    const isLost = owner?.state === "failed" && this.#state.now() - owner.since > options.tombstoneTime;
    return isLost ? "owner-failed" : undefined;
  }

  /** Refuses an event whose time is too high. Other nodes may have accepted it in place of an entry of this node. */
  #refuseTime(network: LocalNetwork, event: TableEvent, known: Entry | undefined): void {
    this.#state.counters.refuse("time-out-of-range", { node: event.node, time: event.time });
    if (known?.owner === this.#state.self && !isTombstone(known)) this.#outbid(network, event, known);
  }

  /** Stores the entry of an event if it is newer than the known version. Returns whether it was stored. */
  #apply(network: LocalNetwork, event: TableEvent, known: Entry | undefined): boolean {
    const { counters, tableClock, options } = this.#state;
    const entry = this.#entryOf(event);
    if (known !== undefined) {
      const isTie = known.time === entry.time && known.owner !== entry.owner;
      if (isTie) counters.ties++;
      if (compareVersions(entry, known) <= 0) {
        counters.stale++;
        // Of two versions with the same time, libnetwork keeps the one that arrived first. All nodes agree once
        // this node writes its version again with a later time.
        if (isTie && known.owner === this.#state.self) this.#rewrite(network, event, known);
        else if (!saysTheSame(entry, known)) this.#repeatForged(network, event, known);
        return false;
      }
    }
    if (!this.#hasRoomFor(network, entry, known)) {
      counters.refuse("tables-full", { network: network.id, entries: network.tables.live });
      return false;
    }
    tableClock.witness(entry.time);
    const value = entry.value.slice();
    if (!isTombstone(entry))
      options.onStore({ network: network.id, key: event.key, owner: entry.owner, value });
    this.#replace(network, event, known, { ...entry, value });
    counters.applied++;
    return true;
  }

  /** Whether the limits allow `entry` in place of `known`. Tombstones have their own limit, see Tables. */
  #hasRoomFor({ tables }: LocalNetwork, entry: Entry, known: Entry | undefined): boolean {
    const { maxEntries, hasRoomFor } = this.#state.options;
    const replacesLive = known !== undefined && !isTombstone(known);
    if (isTombstone(entry) || (replacesLive && known.owner === entry.owner)) return true;
    const others = tables.live - (replacesLive ? 1 : 0);
    return (
      (replacesLive || others < maxEntries) && hasRoomFor(entry.owner, tables.countOf(entry.owner), others)
    );
  }

  /** Gossips a version again if a forged time may have made it win, so that the owner of the entry outbids it. */
  #repeatForged(network: LocalNetwork, { table, key }: EntryKey, known: Entry): void {
    if (known.time <= highestHonestTime) return;
    const event = eventOf({ network: network.id, table, key }, known, this.#state.now());
    if (event === undefined) return;
    if (!network.queue("received", table, key, encodeMessage(event))) this.#state.counters.queueOverflows++;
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
    if (!this.#state.tableClock.witness(entry.time)) this.#outbid(network, event, isOwn ? known : undefined);
    else if (isOwn && saysTheSame(known, entry))
      network.tables.set(event.table, event.key, { ...known, time: entry.time });
    else if (isOwn) this.#rewrite(network, event, known);
    else if (isTombstone(entry))
      this.#replace(network, event, known, { ...entry, value: entry.value.slice() });
    else this.#rewrite(network, event, { value: event.value.slice(), reapAt: 0 });
  }

  /** Corrects a claim whose time this node's clock does not follow. `own` is this node's version, if it has one. */
  #outbid(network: LocalNetwork, claim: TableEvent, own: Entry | undefined): void {
    const { self, options } = this.#state;
    const value = this.#keptValue("delete", claim.value);
    const deletion = { owner: self, time: 0, value, reapAt: this.#state.now() + options.tombstoneTime };
    const truth = own === undefined || isTombstone(own) ? deletion : own;
    if (saysTheSame(truth, this.#entryOf(claim)) || !this.#state.mayRefute({ network: network.id })) return;
    this.#echo(network, claim, truth, claim.time);
  }

  /**
   * Sends a copy of an entry with the time that follows `after`, for the nodes that have accepted a version with that
   * time. This node does not store the copy, because other nodes may refuse its time.
   */
  #echo(network: LocalNetwork, { table, key }: EntryKey, entry: Entry, after: number): void {
    const event = eventOf(
      { network: network.id, table, key },
      { ...entry, time: after + 1 },
      this.#state.now(),
    );
    if (event === undefined || !Number.isSafeInteger(event.time)) return;
    // The copy waits under a name that no key can have, so that it does not replace the message of the entry itself.
    if (!network.queue("own", table, `${key}\0echo`, encodeMessage(event)))
      this.#state.counters.queueOverflows++;
    this.#dissemination.sendSoon(network);
  }

  #keptValue(change: TableEvent["change"], value: Uint8Array): Uint8Array {
    return change === "delete" && !this.#state.options.keepsDeletedValues ? noValue : value;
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
    const { time, change, residualSeconds } = event;
    const value = this.#keptValue(change, event.value);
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
