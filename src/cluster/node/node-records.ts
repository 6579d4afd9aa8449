import type { VirtualService } from "../../balancer/index.ts";
import { Events, type Id, type IpAddress, WeftError } from "../../core/index.ts";
import { isEncrypted } from "../../drivers/index.ts";
import { FolderStore, replaceEntries, type Store } from "../../store/index.ts";
import { type FabricRecord, fabricKey } from "../manager/manager.ts";
import {
  type NodeRecord,
  nodesIn,
  type OverlayRecord,
  overlaysIn,
  removedManagerKey,
} from "../manager/records.ts";
import {
  type LogRequest,
  logRequestFolder,
  type TaskRecord,
  tasksIn,
  virtualsIn,
} from "../manager/services/service-records.ts";
import type { RecordChanges } from "../protocol.ts";
import type { ManagerAddress, Membership } from "./manager-client.ts";

/** What a node has to know to take part in its cluster after a restart. */
export interface MemberRecord extends Membership {
  /** Where a manager answers. */
  readonly manager: ManagerAddress;
  /** The address or interface that the user chose with `--advertise-addr`. */
  readonly advertise?: string | undefined;
  /** The address or interface that the user chose with `--data-path-addr`. */
  readonly dataPath?: string | undefined;
  /** Set on a manager: where it answers the nodes. */
  readonly listen?: ManagerAddress | undefined;
  /** Set on a manager whose records are in etcd. */
  readonly etcd?: EtcdRecord | undefined;
}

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
  readonly #store: Store;
  readonly #copies: Store;
  /** What was read of the copies since they changed. Every check of the host needs all of it. */
  #read: ReturnType<typeof readAll> | undefined;

  constructor(store: Store) {
    this.#store = store;
    this.#copies = new FolderStore(store, "copies/");
  }

  /** Undefined if this host is in no cluster. */
  get member(): MemberRecord | undefined {
    return this.#store.get(memberKey) as MemberRecord | undefined; // only putMember() writes it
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
    return Array.from(this.#copies.range(logRequestFolder), ({ value }) => value as LogRequest); // a manager wrote it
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

  /** Whether a manager with a valid certificate was demoted or removed. */
  isRemoved(id: Id): boolean {
    return this.#copies.get(removedManagerKey(id)) !== undefined;
  }

  async putMember(member: MemberRecord): Promise<void> {
    await this.#store.transact((transaction) => transaction.put(memberKey, member));
  }

  /** Takes changes of the managers' records. */
  async take({ Complete, Records }: RecordChanges): Promise<void> {
    await this.#copies.transact((transaction) => {
      if (Complete)
        for (const { key } of [...transaction.range("")]) if (!(key in Records)) transaction.delete(key);
      for (const [key, value] of Object.entries(Records))
        if (value === null) transaction.delete(key);
        else transaction.put(key, value);
    });
    this.#read = undefined;
    this.changes.emit();
  }

  /** Forgets the cluster. */
  async erase(): Promise<void> {
    await replaceEntries(this.#store, []);
    this.#read = undefined;
    this.changes.emit();
  }
}

function readAll(copies: Store) {
  const overlays = overlaysIn(copies);
  return {
    nodes: new Map(nodesIn(copies).map((node) => [node.id, node])),
    overlays,
    tasks: new Map(tasksIn(copies).map((task) => [task.id, task])),
    services: virtualsIn(copies),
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
