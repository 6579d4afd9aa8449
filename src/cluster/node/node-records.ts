import { Events, type Id, isWeftError, KeyedLock, messageOf, WeftError } from "../../core/index.ts";
import { type ClusterHost, isEncrypted } from "../../drivers/index.ts";
import {
  FolderStore,
  readRecord,
  type Store,
  type StoreEntry,
  type StoreKey,
  Table,
  type Transaction,
} from "../../store/index.ts";
import type { AnyTable, ClusterTable } from "../cluster-table.ts";
import { type AssignedAddresses, assignedTable, subscriptionTable } from "../manager/addresses.ts";
import { type FabricRecord, fabricTable, settingsKey } from "../manager/cluster-records.ts";
import { goodbyeTable } from "../manager/node-status.ts";
import {
  type ClusterNetwork,
  type NodeRecord,
  networkTable,
  nodeTable,
  removedManagerTable,
} from "../manager/records.ts";
import type { Goodbye, RecordChanges } from "../protocol.ts";
import { AddressHolders } from "./address-holders.ts";
import { MemberRecord } from "./member-record.ts";

const memberTable = new Table("member", MemberRecord);
const memberKey = "own";
const copiesFolder = "copies/";

/** The managers' values by their tables and keys. The maps never change, so that each is read only once. */
type Copies = ReadonlyMap<AnyTable, ReadonlyMap<string, unknown>>;
/** Changed values by the keys in the managers' store. null deletes a value. */
type Changes = readonly (readonly [StoreKey, unknown])[];

const noCopies: ReadonlyMap<string, unknown> = new Map();

/**
 * What a node keeps in its own store: its membership, and a copy of the managers' records that it gets. With them the node goes on
 * while no manager can be reached.
 */
export class NodeRecords {
  /** Tells of each change of the copies. */
  readonly changes = new Events<void>();
  readonly addresses = new AddressHolders();
  readonly #store: Store;
  readonly #saved: Store;
  readonly #tables: readonly AnyTable[];
  /** Every heartbeat reads it several times, and it has some kilobytes of certificates. */
  #member: MemberRecord | undefined;
  /** The copies are in memory too, so the node follows the managers even while its disk is full. */
  #copies: Copies;
  /** Whether the store lacks changes of the copies. */
  #isUnsaved = false;
  readonly #lock = new KeyedLock();
  /** Each check of an endpoint needs it. */
  #encrypted: ReadonlySet<Id> | undefined;
  #isClone = false;

  /** `tables` are those of tablesWith(). Throws STORE. */
  constructor(store: Store, tables: readonly AnyTable[]) {
    // Otherwise the host would be in no cluster, without a word.
    if (store.get("member") !== undefined)
      throw new WeftError(
        "STORE",
        "this host's records of its cluster are from an earlier build of weft: start that build, run weft cluster leave --force, and upgrade again",
      );
    this.#store = store;
    this.#tables = tables.filter((table) => table.audience !== "managers" && table !== assignedTable);
    this.#member = memberTable.get(store, memberKey);
    this.#saved = new FolderStore(store, copiesFolder);
    const saved = Array.from(this.#saved.range(""), ({ key, value }) => [key, value] as const);
    this.#copies = this.#changed(new Map(), saved);
  }

  /** Whether another host runs as this node. What the records give to the node is then not for this host. */
  get isClone(): boolean {
    return this.#isClone;
  }

  set isClone(isClone: boolean) {
    this.#isClone = isClone;
    this.changes.emit();
  }

  /** Returns the records of a table that this node gets, by their keys and in key order. */
  all<R, Index extends string>(table: ClusterTable<R, Index>): ReadonlyMap<string, R> {
    return table.readCopies(this.#copies.get(table) ?? noCopies);
  }

  get<R, Index extends string>(table: ClusterTable<R, Index>, key: string): R | undefined {
    return this.all(table).get(key);
  }

  /** Returns all of the managers' records that this node has, with their keys in the managers' store. */
  entries(): readonly StoreEntry[] {
    const copies = [...this.#copies].flatMap(([{ folder }, values]) =>
      Array.from(values, ([key, value]) => ({ key: folder + key, value })),
    );
    return [...copies, ...Array.from(this.addresses.entries, ([key, value]) => ({ key, value }))];
  }

  /** Whether this node gets the records of a network: who has which address, and what the features keep there. */
  follows(network: Id): boolean {
    return this.all(subscriptionTable).has(`${this.#member?.node}/${network}`);
  }

  /** Undefined if this host is in no cluster. */
  get member(): MemberRecord | undefined {
    return this.#member;
  }

  /** Like {@link member}, but throws NOT_IN_CLUSTER. */
  get joined(): MemberRecord {
    const { member } = this;
    if (member === undefined) throw notInCluster();
    return member;
  }

  /** Undefined until the first records have arrived. */
  get fabric(): FabricRecord | undefined {
    return this.get(fabricTable, settingsKey);
  }

  get nodes(): readonly NodeRecord[] {
    return [...this.all(nodeTable).values()];
  }

  /** The nodes, as network drivers hear of them. */
  get hosts(): readonly ClusterHost[] {
    return this.nodes.map(({ id, vtep }) => ({ address: vtep, isSelf: id === this.member?.node }));
  }

  get networks(): readonly ClusterNetwork[] {
    return [...this.all(networkTable).values()];
  }

  /** The last words of the nodes whose daemons have ended in order, and have not returned yet. */
  get goodbyes(): ReadonlyMap<string, Goodbye> {
    return this.all(goodbyeTable);
  }

  /** This host's own record. Undefined until it has arrived. */
  get own(): NodeRecord | undefined {
    return this.member && this.node(this.member.node);
  }

  /** Returns the record of a node, or undefined if the node is unknown or was removed. */
  node(id: Id): NodeRecord | undefined {
    return this.get(nodeTable, id);
  }

  /** The networks whose packets the hosts encrypt. */
  get encrypted(): ReadonlySet<Id> {
    this.#encrypted ??= new Set(
      this.networks.filter((one) => one.driver === "overlay" && isEncrypted(one)).map(({ id }) => id),
    );
    return this.#encrypted;
  }

  /** Whether a manager with a valid certificate was demoted or removed. Never throws, also after the store has closed. */
  isRemoved(id: Id): boolean {
    return this.all(removedManagerTable).has(id);
  }

  async putMember(member: MemberRecord): Promise<void> {
    await this.#store.transact((transaction) => memberTable.put(transaction, memberKey, member));
    this.#member = member;
  }

  /**
   * Takes changes of the managers' records. If the store refuses them, {@link save} tries again. Returns whether the host may have to
   * follow, which it need not for addresses and fleeting records. Throws INVALID_RESPONSE if a record does not fit its schema; then nothing has changed.
   */
  take({ Complete, Records }: RecordChanges): Promise<boolean> {
    return this.#lock.run("copies", async () => {
      const all = Object.entries(Records);
      const changes = all.filter(([key]) => this.#tableOf(key) !== undefined); // a newer manager may have more tables
      const copies = checked(() => this.#changed(Complete ? new Map() : this.#copies, changes));
      const assigned = checked(() => assignedIn(all));
      if (Complete) this.addresses.clear();
      for (const [key, record] of assigned) this.addresses.take(key, record);
      if (!Complete && changes.length === 0) return false;
      const lasting = changes.filter(([key]) => this.#tableOf(key)?.isFleeting === false);
      const isLasting = Complete || lasting.length > 0;
      // The store comes first: after a crash, a task's container without its record would be removed.
      if (isLasting)
        await this.#write(copies, Complete || this.#isUnsaved ? undefined : lasting).catch(() => {}); // save() reports the error
      this.#use(copies);
      return isLasting;
    });
  }

  /** Replaces the membership and all copies at once. With only one of them, a host that was killed would take the wrong role. */
  async replace(member: MemberRecord, all: RecordChanges): Promise<void> {
    const copies = asChanges(this.#changed(new Map(), Object.entries(all.Records)));
    await this.#lock.run("copies", () =>
      this.#store.transact((transaction) => {
        deleteAll(transaction);
        memberTable.put(transaction, memberKey, member);
        for (const [key, value] of copies) transaction.put(copiesFolder + key, value);
      }),
    );
    this.#member = member;
    await this.take(all);
  }

  /** Takes a change that this host's own manager has just made, before the stream of records brings it. */
  async takeNetwork(id: Id, network: ClusterNetwork | undefined): Promise<void> {
    await this.take({ Complete: false, Records: { [networkTable.folder + id]: network ?? null } });
  }

  /** Writes the copies if the store lacks changes. Throws the store's errors. */
  async save(): Promise<void> {
    if (this.#isUnsaved) await this.#lock.run("copies", () => this.#write(this.#copies));
  }

  /** Forgets the cluster. */
  erase(): Promise<void> {
    this.#isClone = false;
    return this.#lock.run("copies", async () => {
      await this.#store.transact(deleteAll);
      this.#member = undefined;
      this.#isUnsaved = false;
      this.addresses.clear();
      this.#use(new Map());
    });
  }

  #tableOf(key: StoreKey): AnyTable | undefined {
    return this.#tables.find(({ folder }) => key.startsWith(folder));
  }

  /** Returns the copies after `changes`. Throws STORE if a value does not fit its schema. */
  #changed(before: Copies, changes: Changes): Copies {
    const copies = new Map(before);
    for (const table of this.#tables) {
      const own = changes.filter(([key]) => key.startsWith(table.folder));
      if (own.length === 0) continue;
      const values = new Map(before.get(table));
      for (const [key, value] of own)
        if (value === null) values.delete(key.slice(table.folder.length));
        else values.set(key.slice(table.folder.length), value);
      const sorted = new Map([...values].sort(([a], [b]) => (a < b ? -1 : 1)));
      table.readCopies(sorted);
      copies.set(table, sorted);
    }
    return copies;
  }

  /** Writes `changes`, or without them all copies. */
  async #write(copies: Copies, changes?: Changes): Promise<void> {
    try {
      await this.#saved.transact((transaction) => {
        if (changes === undefined) deleteAll(transaction);
        for (const [key, value] of changes ?? asChanges(copies))
          if (value === null) transaction.delete(key);
          else transaction.put(key, value);
      });
      this.#isUnsaved = false;
    } catch (error) {
      this.#isUnsaved = true;
      throw error;
    }
  }

  #use(copies: Copies): void {
    this.#copies = copies;
    this.#encrypted = undefined;
    this.changes.emit();
  }
}

function deleteAll(transaction: Transaction): void {
  for (const { key } of [...transaction.range("")]) transaction.delete(key);
}

function asChanges(copies: Copies): Changes {
  return [...copies].flatMap(([{ folder, isFleeting }, values]) =>
    Array.from(isFleeting ? [] : values, ([key, value]) => [folder + key, value] as const),
  );
}

function assignedIn(changes: Changes): readonly (readonly [StoreKey, AssignedAddresses | undefined])[] {
  return changes
    .filter(([key]) => key.startsWith(assignedTable.folder))
    .map(([key, value]) => [key, value === null ? undefined : readRecord(assignedTable.schema, key, value)]);
}

/** The advice of a store, to restore a backup, would be wrong for a record that has just come. */
function checked<T>(read: () => T): T {
  try {
    return read();
  } catch (cause) {
    const what = (isWeftError(cause) && cause.details.problem) || messageOf(cause);
    throw new WeftError(
      "INVALID_RESPONSE",
      `this node ${what}: see whether the manager has the same version of weft`,
      { cause },
    );
  }
}

/** The error for a host that is no node. */
export function notInCluster(): WeftError {
  return new WeftError(
    "NOT_IN_CLUSTER",
    "this host is in no cluster: run weft cluster init or weft cluster join first",
  );
}

/** The error for a node that shall take part in a second cluster. */
export function inCluster(): WeftError {
  return new WeftError(
    "IN_CLUSTER",
    "this host is already a node of a cluster: run weft cluster leave first",
  );
}
