import type { IpAddress } from "../../core/index.ts";

/** A cluster node as seen by the membership protocol. */
export interface Member {
  /** The node's name, which must be unique in the cluster. */
  readonly name: string;
  readonly address: IpAddress;
  /** Used for both UDP and TCP. */
  readonly port: number;
  /** Metadata supplied by the node's delegate, up to 512 bytes. */
  readonly meta: Uint8Array;
  readonly state: MemberState;
}

/** Encoded on the wire as the zero-based position in this list (memberlist: state.go). */
export type MemberState = "alive" | "suspect" | "dead" | "left";

/** The subset of `Membership` that NetworkDB (src/cluster/gossip/networkdb) depends on. Tests use a fake. */
export interface Cluster {
  /** The local node's name. */
  readonly self: string;
  /** Returns all alive or suspect members, including the local node. */
  members(): readonly Member[];
  member(name: string): Member | undefined;
  /** Sends a user message over UDP, best effort. Throws GOSSIP_TOO_LONG if it doesn't fit in a packet. */
  sendPacket(to: Member, message: Uint8Array): void;
  /**
   * Sends a user message over TCP. Resolves once the message is written, which may be before the peer reads
   * it. Rejects with GOSSIP_UNREACHABLE if it can't connect within the TCP timeout.
   */
  sendReliable(to: Member, message: Uint8Array): Promise<void>;
}

/**
 * Hooks for the layer above membership (NetworkDB). The delegate supplies data to gossip and is notified of
 * incoming data and member changes, but never of changes to the local node. Corresponds to memberlist's
 * Delegate and EventDelegate.
 */
export interface ClusterDelegate {
  /** Returns the metadata for this node's alive messages. It is not sent if it exceeds `limit` bytes. */
  meta(limit: number): Uint8Array;
  /**
   * Handles a user message from a packet or stream. `bytes` is valid only during the call. Throws
   * GOSSIP_MALFORMED if the message can't be decoded; the caller counts the error and drops the message.
   */
  received(bytes: Uint8Array): void;
  /**
   * Returns user messages to piggyback on a packet. Their total size, including `overhead` bytes per message,
   * must not exceed `limit`.
   */
  broadcasts(overhead: number, limit: number): readonly Uint8Array[];
  /** Returns the state to send in a push/pull sync. `join` is true if the sync is part of a join. */
  localState(join: boolean): Uint8Array;
  /** Merges the peer's delegate state received in a push/pull sync. */
  mergeState(bytes: Uint8Array, join: boolean): void;
  /** Called when a member joins, or rejoins after failing or leaving. */
  joined(member: Member): void;
  /** Called when a member fails or leaves, as indicated by `member.state`. */
  gone(member: Member): void;
  /** Called when a member's metadata or address changes. */
  updated(member: Member): void;
}
