/** A node joined the cluster or is leaving it. The time is that of the network clock. */
export interface NodeEvent {
  readonly kind: "node";
  readonly change: "join" | "leave";
  readonly time: number;
  readonly node: string;
}

/** A node joined or left a network. The time is that of the network clock. */
export interface NetworkEvent {
  readonly kind: "network";
  readonly change: "join" | "leave";
  readonly time: number;
  readonly node: string;
  readonly network: string;
}

/** An entry was written or deleted. The time is that of the table clock. */
export interface TableEvent {
  readonly kind: "table";
  readonly change: "create" | "update" | "delete";
  readonly time: number;
  /** The entry's owner: the node that wrote it last. */
  readonly node: string;
  readonly network: string;
  readonly table: string;
  readonly key: string;
  /** Value of the entry. For a deletion, the last value. May be a view of the bytes that were decoded. */
  readonly value: Uint8Array;
  /** Seconds until a tombstone may be forgotten; 0 for entries that are not deleted. */
  readonly residualSeconds: number;
}

/** A message about a single change. Nodes pass it on when it is new to them. */
export type Event = NodeEvent | NetworkEvent | TableEvent;

/** Entries of some networks. A long bulk sync consists of several such messages. */
export interface BulkSync {
  readonly kind: "bulk-sync";
  /** The sender's table clock. */
  readonly time: number;
  /** Whether this is a request. The receiver must answer it with its own entries of `networks`. */
  readonly unsolicited: boolean;
  readonly node: string;
  /** Empty in all messages of a bulk sync except the last one. */
  readonly networks: readonly string[];
  /** An encoded message, usually a compound message. */
  readonly payload: Uint8Array;
}

/**
 * Several encoded messages in one. Decoded parts can be iterated only once. The iteration throws GOSSIP_MALFORMED if the
 * rest is malformed.
 */
export interface Compound {
  readonly kind: "compound";
  readonly parts: Iterable<Uint8Array>;
}

/** States that a node is on a network or, with `leaving`, that it left the network. */
export interface AttachmentRecord {
  readonly network: string;
  readonly time: number;
  readonly node: string;
  readonly leaving: boolean;
}

/** One side's part of a push/pull exchange: the networks of all nodes that the sender knows. */
export interface PushPull {
  readonly kind: "push-pull";
  /** The sender's network clock. */
  readonly time: number;
  readonly node: string;
  /** Iterated like the parts of a {@link Compound}. */
  readonly attachments: Iterable<AttachmentRecord>;
}

/** Every message of the protocol (moby: daemon/libnetwork/networkdb/networkdb.proto). */
export type Message = Event | BulkSync | Compound | PushPull;
