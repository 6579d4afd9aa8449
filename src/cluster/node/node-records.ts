import type { VirtualService } from "../../balancer/index.ts";
import { Events, type Id, type IpAddress, KeyedLock, WeftError } from "../../core/index.ts";
import { isEncrypted } from "../../drivers/index.ts";
import { FolderStore, replaceEntries, type Store, type StoreReader } from "../../store/index.ts";
import { assignedFolder } from "../manager/addresses.ts";
import { type FabricRecord, fabricKey } from "../manager/cluster-records.ts";
import { goodbyeOf } from "../manager/node-status.ts";
import {
  type NodeRecord,
  nodesIn,
  type OverlayRecord,
  overlaysIn,
  removedManagerKey,
  retiredIn,
} from "../manager/records.ts";
import {
  backendKey,
  type LogRequest,
  logRequestFolder,
  type TaskCounts,
  type TaskRecord,
  tasksIn,
  virtualsIn,
} from "../manager/services/service-records.ts";
import type { Goodbye, NodeFacts, RecordChanges } from "../protocol.ts";
import { AddressHolders } from "./address-holders.ts";
import type { ManagerAddress, Membership } from "./manager-client.ts";

/** What a node has to know to take part in its cluster after a restart. */
export interface MemberRecord extends Membership {
  /** Where a manager answers. */
  readonly manager: ManagerAddress;
  /** The address or interface that the user chose with `--advertise-addr`. */
  readonly advertise?: string | undefined;
  /** The address or interface that the user chose with `--data-path-addr`. */
  readonly dataPath?: string | undefined;
  /**
   * The addresses that this host has chosen, the oldest first. Its record is no source for them, because a thief of its certificate can
   * change that.
   */
  readonly chosen?: readonly ChosenAddresses[] | undefined;
  /** Set while the node asks for a new certificate. If the answer is lost, the node has to ask for the same key again. */
  readonly renewal?: { readonly key: string; readonly request: string } | undefined;
  /** Set on a manager: where it answers the nodes. */
  readonly listen?: ManagerAddress | undefined;
  /** Set on a manager whose records are in etcd. */
  readonly etcd?: EtcdRecord | undefined;
}

/** Where the other nodes reach a host, and where its tunnels end. */
export type ChosenAddresses = Pick<NodeFacts, "Address" | "DataAddress">;

/** A manager's member of the etcd cluster. */
export interface EtcdRecord {
  /** etcd's id of the member. */
  readonly member: string;
  /** The address in the certificate. */
  readonly address: IpAddress;
  /** Both are PEM texts. */
  readonly certificate: string;
  readonly key: string;
}

const memberKey = "member";

/**
 * What a node keeps in its own store: its membership, and a copy of the managers' records that all nodes get. With them
 * the node goes on while no manager can be reached.
 */
export class NodeRecords {
  /** Tells of each change of the copies. */
  readonly changes = new Events<void>();
  readonly addresses = new AddressHolders();
  readonly #store: Store;
  readonly #saved: Store;
  /** Every heartbeat reads it several times, and it has some kilobytes of certificates. */
  #member: MemberRecord | undefined;
  /** The copies are in memory too, so the node follows the managers even while its disk is full. */
  #copies: ReadonlyMap<string, unknown>;
  /** Whether the store lacks changes of the copies. */
  #isUnsaved = false;
  readonly #lock = new KeyedLock();
  /** What was read of the copies since they changed. Every check of the host needs all of it. */
  #read: ReturnType<typeof readAll> | undefined;

  constructor(store: Store) {
    this.#store = store;
    this.#member = store.get(memberKey) as MemberRecord | undefined; // only putMember() writes it
    this.#saved = new FolderStore(store, "copies/");
    this.#copies = new Map(Array.from(this.#saved.range(""), ({ key, value }) => [key, value]));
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
    return this.#copies.get(fabricKey) as FabricRecord | undefined; // a manager wrote it
  }

  get nodes(): readonly NodeRecord[] {
    return [...this.#all.nodes.values()];
  }

  get overlays(): readonly OverlayRecord[] {
    return this.#all.overlays;
  }

  /** This host's tasks of services, by their ids. */
  get tasks(): ReadonlyMap<string, TaskRecord> {
    return this.#all.tasks;
  }

  /** All services of the cluster, on each of their networks. */
  get services(): readonly VirtualService[] {
    return this.#all.services;
  }

  get logRequests(): readonly LogRequest[] {
    return this.#all.logRequests;
  }

  /** The last words of the nodes whose daemons have ended in order, and have not returned yet. */
  get goodbyes(): ReadonlyMap<Id, Goodbye> {
    return this.#all.goodbyes;
  }

  /** The networks that were removed although a node that did not answer may have used them. */
  get retired(): ReadonlySet<Id> {
    return this.#all.retired;
  }

  /** Returns how many tasks of a service a node has, or undefined if it has none. */
  taskCounts(service: Id, node: Id): TaskCounts | undefined {
    return this.#copies.get(backendKey(service, node)) as TaskCounts | undefined; // a manager wrote it
  }

  get #all() {
    this.#read ??= readAll(this.#copies);
    return this.#read;
  }

  /** This host's own record. Undefined until it has arrived. */
  get own(): NodeRecord | undefined {
    return this.member && this.node(this.member.node);
  }

  /** Returns the record of a node, or undefined if the node is unknown or was removed. */
  node(id: Id): NodeRecord | undefined {
    return this.#all.nodes.get(id);
  }

  /** The networks whose packets the hosts encrypt. */
  get encrypted(): ReadonlySet<Id> {
    return this.#all.encrypted;
  }

  /** Whether a manager with a valid certificate was demoted or removed. Never throws, also after the store has closed. */
  isRemoved(id: Id): boolean {
    return this.#copies.get(removedManagerKey(id)) !== undefined;
  }

  async putMember(member: MemberRecord): Promise<void> {
    await this.#store.transact((transaction) => transaction.put(memberKey, member));
    this.#member = member;
  }

  /** Takes changes of the managers' records. If the store refuses them, {@link save} tries again. Returns whether more than addresses changed. */
  take({ Complete, Records }: RecordChanges): Promise<boolean> {
    return this.#lock.run("copies", async () => {
      const changes = Object.entries(Records).filter(([key]) => !key.startsWith(assignedFolder));
      if (Complete) this.addresses.clear();
      for (const [key, value] of Object.entries(Records))
        if (key.startsWith(assignedFolder)) this.addresses.take(key, value);
      if (!Complete && changes.length === 0) return false;
      const copies = new Map(Complete ? [] : this.#copies);
      for (const [key, value] of changes)
        if (value === null) copies.delete(key);
        else copies.set(key, value);
      // The store comes first: after a crash, a task's container without its record would be removed.
      await this.#write(copies, Complete || this.#isUnsaved ? undefined : changes).catch(() => {}); // save() reports the error
      this.#use(copies);
      return true;
    });
  }

  /** Writes the copies if the store lacks changes. Throws the store's errors. */
  async save(): Promise<void> {
    if (this.#isUnsaved) await this.#lock.run("copies", () => this.#write(this.#copies));
  }

  /** Forgets the cluster. */
  erase(): Promise<void> {
    return this.#lock.run("copies", async () => {
      await replaceEntries(this.#store, []);
      this.#member = undefined;
      this.#isUnsaved = false;
      this.addresses.clear();
      this.#use(new Map());
    });
  }

  /** Writes `changes`, or without them all copies. */
  async #write(
    copies: ReadonlyMap<string, unknown>,
    changes?: readonly (readonly [string, unknown])[],
  ): Promise<void> {
    try {
      await this.#saved.transact((transaction) => {
        if (changes === undefined)
          for (const { key } of [...transaction.range("")]) if (!copies.has(key)) transaction.delete(key);
        for (const [key, value] of changes ?? copies)
          if (value === null) transaction.delete(key);
          else transaction.put(key, value);
      });
      this.#isUnsaved = false;
    } catch (error) {
      this.#isUnsaved = true;
      throw error;
    }
  }

  #use(copies: ReadonlyMap<string, unknown>): void {
    this.#copies = copies;
    this.#read = undefined;
    this.changes.emit();
  }
}

function readAll(copies: ReadonlyMap<string, unknown>) {
  const entries = [...copies.keys()].sort().map((key) => ({ key, value: copies.get(key) }));
  const reader: StoreReader = {
    get: (key) => copies.get(key),
    range: (prefix) => entries.filter(({ key }) => key.startsWith(prefix)),
  };
  const overlays = overlaysIn(reader);
  const nodes = nodesIn(reader);
  const goodbyes = new Map<Id, Goodbye>();
  for (const { id } of nodes) {
    const goodbye = goodbyeOf(reader, id);
    if (goodbye !== undefined) goodbyes.set(id, goodbye);
  }
  return {
    nodes: new Map(nodes.map((node) => [node.id, node])),
    goodbyes,
    overlays,
    retired: new Set(retiredIn(reader).map(({ id }) => id)),
    tasks: new Map(tasksIn(reader).map((task) => [task.id, task])),
    services: virtualsIn(reader),
    logRequests: Array.from(reader.range(logRequestFolder), ({ value }) => value as LogRequest), // a manager wrote it
    encrypted: new Set(overlays.filter(isEncrypted).map(({ id }) => id)),
  };
}

/** The error for a host that is no node. */
export function notInCluster(): WeftError {
  return new WeftError(
    "NOT_IN_CLUSTER",
    "this host is in no cluster: run weft cluster init or weft cluster join first",
  );
}
