import { WeftError } from "../../../core/index.ts";
import { retransmitLimit } from "../broadcast-queue.ts";
import { type SocketAddress, socketAddressText, type Transport } from "../transport/index.ts";
import {
  bodyOf,
  compoundHeaderOverhead,
  compoundOverhead,
  crcBytes,
  encodeCompound,
  maxCompoundParts,
  messageType,
  packetRoom,
  wrapPacket,
} from "../wire/index.ts";
import type { MemberRecord } from "./member-record.ts";
import type { NodeContext } from "./node-context.ts";
import { crcSince, protocolMaxOf } from "./versions.ts";

/** A type byte precedes each user message in a packet. */
const userTypeBytes = 1;

/**
 * Sends packets and fills them up with queued broadcasts. In all methods `peer` is the member at `to`, if known. It
 * decides whether the packet gets a CRC.
 */
export class PacketSender {
  readonly #context: NodeContext;
  readonly #transport: Transport;

  constructor(context: NodeContext, transport: Transport) {
    this.#context = context;
    this.#transport = transport;
  }

  /** Length of the longest user message that fits into a compound, in bytes. */
  get maxBroadcast(): number {
    return this.#room() - compoundHeaderOverhead - compoundOverhead - userTypeBytes;
  }

  /** Sends several messages in one packet. */
  send(to: SocketAddress, messages: readonly Uint8Array[], peer?: MemberRecord): void {
    const [first] = messages;
    if (first === undefined) return;
    const body = messages.length === 1 ? bodyOf(first) : encodeCompound(messages, crcBytes);
    const withCrc = peer !== undefined && protocolMaxOf(peer.versions) >= crcSince;
    const packet = wrapPacket(this.#context.keyring, body, withCrc);
    const { counters } = this.#context;
    counters.packetsSent++;
    counters.bytesSent += packet.length;
    this.#transport.send(to, packet);
  }

  /**
   * Sends a message, together with as many queued broadcasts as fit into the packet. Only a member gets broadcasts: each
   * is sent a limited number of times, and outsiders could use that up.
   */
  sendWithBroadcasts(to: SocketAddress, message: Uint8Array, peer?: MemberRecord): void {
    const room = this.#room() - compoundHeaderOverhead - compoundOverhead - message.length;
    const isMember = peer?.address === to.address && peer.port === to.port;
    const broadcasts = isMember ? this.#takeBroadcasts(room, maxCompoundParts - 1) : [];
    this.send(to, [message, ...broadcasts], peer);
  }

  /** Sends a user message. Throws GOSSIP_TOO_LONG when it does not fit into a packet. */
  sendUserMessage(to: SocketAddress, message: Uint8Array, peer?: MemberRecord): void {
    const limit = this.#room() - userTypeBytes;
    if (message.length > limit)
      throw new WeftError(
        "GOSSIP_TOO_LONG",
        `gossip message of ${message.length} bytes to ${socketAddressText(to)}: a packet has room for ${limit}`,
      );
    this.send(to, [userMessage(message)], peer);
  }

  /** Returns queued broadcasts that fill one packet, and counts them as sent. */
  takeBroadcasts(): readonly Uint8Array[] {
    return this.#takeBroadcasts(this.#room() - compoundHeaderOverhead, maxCompoundParts);
  }

  #room(): number {
    return packetRoom(this.#context.keyring, this.#context.profile.packetBudget);
  }

  /** Takes the broadcasts of membership first, then those of the delegate. */
  #takeBroadcasts(room: number, maxMessages: number): readonly Uint8Array[] {
    const { queue, table, delegate, profile, log } = this.#context;
    const taken = queue.takeRound(
      { overhead: compoundOverhead, limit: room, maxMessages },
      retransmitLimit(profile.retransmitMult, table.size),
    );
    let left = room;
    for (const message of taken) left -= message.length + compoundOverhead;
    const overhead = compoundOverhead + userTypeBytes;
    if (left <= overhead || taken.length >= maxMessages) return taken;
    for (const message of delegate.broadcasts(overhead, left)) {
      if (message.length + overhead > left || taken.length >= maxMessages) {
        log.warn("dropped a broadcast that is over the limit", { bytes: message.length });
        continue;
      }
      left -= message.length + overhead;
      taken.push(userMessage(message));
    }
    return taken;
  }
}

/** Returns a user message as it stands in a packet, type byte included. */
function userMessage(message: Uint8Array): Buffer {
  const bytes = Buffer.allocUnsafe(userTypeBytes + message.length);
  bytes[0] = messageType.user;
  bytes.set(message, userTypeBytes);
  return bytes;
}
