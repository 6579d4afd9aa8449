/**
 * Settings of a network database. Times are in ms. Most defaults are those of libnetwork's NetworkDB (moby:
 * daemon/libnetwork/networkdb/networkdb.go, DefaultConfig, and cluster.go).
 */
export interface NetworkDbOptions {
  /** Largest message for one packet, in bytes: 1,400 minus the headers of the membership layer. */
  readonly packetBytes: number;
  /** Time between two gossip rounds. Each round sends waiting messages of every network. */
  readonly gossipInterval: number;
  /** Number of a network's members that receive the messages of one round. */
  readonly gossipNodes: number;
  /** On a network of N nodes, each message is sent in `retransmitMultiplier * ceil(log10(N + 1))` rounds. */
  readonly retransmitMultiplier: number;
  /** Largest number of packets per round for each member. */
  readonly packetsPerTick: number;
  /** New table events are sent without waiting for the next round, but at least this long apart. */
  readonly earlySendGap: number;
  /**
   * Time between two periodic bulk syncs in a cluster of up to 32 nodes. It grows as pushPullInterval() does. A bulk sync
   * exchanges all entries of a network with one other member.
   */
  readonly bulkSyncInterval: number;
  /** Longest wait for the answer to a bulk sync, or for its next message, before another member is asked. */
  readonly bulkSyncTimeout: number;
  /** Number of members that are asked for their entries at the same time when this node joins a network. */
  readonly joinSyncPeers: number;
  /** How long a node that joins a network waits for more members after the first answer. */
  readonly joinSettleTime: number;
  /** Size at which a bulk sync is split into several messages, in bytes. */
  readonly bulkSyncPieceBytes: number;
  /** Time between two searches for expired tombstones and nodes. */
  readonly reapInterval: number;
  /** How long tombstones of deleted entries are kept, and the hidden entries of failed nodes. */
  readonly tombstoneTime: number;
  /** How long the database remembers that a node left a network. Must be longer than `tombstoneTime`. */
  readonly leftNetworkTime: number;
  /** How long the database remembers a node that failed or left the cluster. */
  readonly nodeTime: number;
  /** Longest id of a network and longest name of a table, in UTF-16 code units. */
  readonly maxNameLength: number;
  /** In UTF-16 code units. */
  readonly maxKeyLength: number;
  readonly maxValueBytes: number;
  /** A node refuses other nodes' entries when a network has this many, and its own when it owns this many. Tombstones do not count. */
  readonly maxEntries: number;
  /** Largest number of tombstones of one network. A further one takes the place of the oldest. */
  readonly maxTombstones: number;
  /** Whether a tombstone keeps the value of its entry. libnetwork's nodes need the value in a deletion. */
  readonly keepsDeletedValues: boolean;
  /** Whether this node accepts other nodes' entries for a table. */
  readonly acceptsTable: (table: string) => boolean;
  /** Is called for each entry of another node as it is stored, also while the node has failed and watchers hear nothing of it. */
  readonly onStore: (entry: { network: string; key: string; owner: string; value: Uint8Array }) => void;
  /**
   * Whether another node may add an entry to a network. It has `owned` of the network's `all` entries, without tombstones.
   * Without such a quota, one node can take the room of all others.
   */
  readonly hasRoomFor: (node: string, owned: number, all: number) => boolean;
  /** Limit on the networks that the database remembers for each other node. Networks that the node left count too, but give way to a join. */
  readonly maxNetworks: number;
  /** The limit that holds instead for a network that this node is not on. Other nodes can make up such networks. */
  readonly maxForeignNetworks: number;
  /** The most parts of a compound message that this node reads. Nothing else runs meanwhile. */
  readonly maxParts: number;
  /** The most pairs of node and network that this node reads of one push/pull. */
  readonly maxAttachments: number;
  /** Capacity of each queue of messages that wait to be gossiped. */
  readonly maxQueued: number;
}

/** The default settings. See {@link NetworkDbOptions}. */
export const defaultOptions: NetworkDbOptions = {
  packetBytes: 1350,
  gossipInterval: 200,
  gossipNodes: 3,
  retransmitMultiplier: 4,
  packetsPerTick: 8,
  earlySendGap: 10,
  bulkSyncInterval: 30_000,
  bulkSyncTimeout: 10_000,
  joinSyncPeers: 4,
  joinSettleTime: 500,
  bulkSyncPieceBytes: 256 * 1024,
  reapInterval: 5_000,
  tombstoneTime: 30 * 60_000,
  leftNetworkTime: 30 * 60_000 + 25_000,
  nodeTime: 24 * 3_600_000,
  maxNameLength: 255,
  maxKeyLength: 1024,
  maxValueBytes: 65_536,
  maxEntries: 1_000_000,
  maxTombstones: 100_000,
  keepsDeletedValues: true,
  acceptsTable: () => true,
  onStore: () => {},
  hasRoomFor: () => true,
  maxNetworks: 16_384,
  maxForeignNetworks: 16_384,
  maxParts: 1_000_000,
  maxAttachments: 1_000_000,
  maxQueued: 16_384,
};

/**
 * While more messages than this wait, events from a bulk sync or a push/pull are not passed on (moby:
 * daemon/libnetwork/networkdb/cluster.go, maxQueueLenBroadcastOnSync).
 */
export const maxQueuedFromSync = 500;
