import type { IpAddress } from "../core/index.ts";

/** A node of the cluster, as membership knows it. */
export interface Member {
  /** Unique in the cluster. The node's operator chooses it. */
  readonly name: string;
  readonly address: IpAddress;
  /** The node uses this port for UDP and for TCP. */
  readonly port: number;
  /** Data of the node's delegate. At most 512 bytes. */
  readonly meta: Uint8Array;
  readonly state: MemberState;
}

/** State of a member. On the wire it is a number: the position in this list, from 0 (memberlist: state.go). */
export type MemberState = "alive" | "suspect" | "dead" | "left";

/**
 * The part of membership that the network database (src/gossip/networkdb) uses. `Membership` implements it.
 * The database's tests use a fake.
 */
export interface Cluster {
  /** Name of this node. */
  readonly self: string;
  /** Returns all members that are alive or suspect, this node included. */
  members(): readonly Member[];
  member(name: string): Member | undefined;
  /**
   * Sends one user message in a UDP packet, which may be lost. Throws GOSSIP_TOO_LONG when the message does not fit
   * into a packet.
   */
  sendPacket(to: Member, message: Uint8Array): void;
  /**
   * Sends one user message over TCP. Resolves when the message was written to the connection; the peer may not have
   * read it yet. Rejects with GOSSIP_UNREACHABLE when no connection opens within the TCP timeout.
   */
  sendReliable(to: Member, message: Uint8Array): Promise<void>;
}

/**
 * The layer above membership: the network database. Membership asks the delegate for data to send, and tells it
 * about received data and about other members. Events for this node itself are never reported. Corresponds to
 * memberlist's Delegate and EventDelegate.
 */
export interface ClusterDelegate {
  /** Returns the data that this node's alive messages carry. At most `limit` bytes; longer data is not sent. */
  meta(limit: number): Uint8Array;
  /**
   * Receives a user message from a packet or a stream. `bytes` is valid only during the call. Throws GOSSIP_MALFORMED if
   * the message cannot be read; membership counts that and drops the message.
   */
  received(bytes: Uint8Array): void;
  /**
   * Returns user messages that fill the rest of a packet. Their lengths, plus `overhead` bytes for each message, must
   * add up to at most `limit`.
   */
  broadcasts(overhead: number, limit: number): readonly Uint8Array[];
  /** Returns the delegate's state for a push/pull. `join` is true when a node joins the cluster by this push/pull. */
  localState(join: boolean): Uint8Array;
  /** Merges the delegate's state of the other side of a push/pull. */
  mergeState(bytes: Uint8Array, join: boolean): void;
  /** A member joined, or came back after it had died or left. */
  joined(member: Member): void;
  /** A member died or left; `member.state` says which. */
  gone(member: Member): void;
  /** The meta or the address of a member changed. */
  updated(member: Member): void;
}
