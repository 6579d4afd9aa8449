import { timeLimit } from "../time-limit.ts";
import { type SocketAddress, socketAddressText } from "../transport/index.ts";
import {
  decodeAck,
  decodeAlive,
  decodeCompound,
  decodeFailureReport,
  decodeIndirectPing,
  decodeNack,
  decodePing,
  encodeAck,
  encodeNack,
  encodePing,
  MalformedMessage,
  MsgpackReader,
  messageType,
  openPacket,
  type PingSource,
  wireLimits,
} from "../wire/index.ts";
import type { Refusal } from "./counters.ts";
import { isGone, readAddress } from "./member-record.ts";
import type { MemberStates } from "./member-states.ts";
import type { NodeContext } from "./node-context.ts";
import type { PacketSender } from "./packet-sender.ts";
import type { PendingPings } from "./pending-pings.ts";
import type { Reconnector } from "./reconnector.ts";

/** Dependencies of {@link PacketReceiver}. */
export interface PacketReceiverParts {
  readonly context: NodeContext;
  readonly pendingPings: PendingPings;
  readonly packetSender: PacketSender;
  readonly memberStates: MemberStates;
  readonly reconnector: Reconnector;
  /** Name and address of this node, as its pings carry them. */
  readonly source: PingSource;
}

/** Where a message is in its packet. Senders never nest compounds, so the receiver refuses that. */
type Depth = "packet" | "part";

/** Decodes incoming packets and handles their messages. Invalid packets are logged and counted; they never throw. */
export class PacketReceiver {
  readonly #parts: PacketReceiverParts;

  constructor(parts: PacketReceiverParts) {
    this.#parts = parts;
  }

  receive(packet: Buffer, from: SocketAddress): void {
    const { context } = this.#parts;
    context.counters.packetsReceived++;
    context.counters.bytesReceived += packet.length;
    if (context.hooks.hasTimeFor?.(from.address) === false) {
      this.#refuse("tooManyRequests", from, "its address has used up its share of this node's time");
      return;
    }
    const began = context.timers.monotonic();
    const opened = openPacket(context.keyring, packet);
    if (opened.refused !== undefined) {
      this.#refuse(opened.refused === "empty" ? "malformed" : opened.refused, from);
      return;
    }
    try {
      this.#handleMessage(new MsgpackReader(opened.message), from, "packet");
    } catch (error) {
      if (!(error instanceof MalformedMessage)) throw error;
      this.#refuse("malformed", from, error.message);
    }
    context.hooks.spent?.(from.address, context.timers.monotonic() - began);
  }

  /** Handles the message at the position of `input`. */
  #handleMessage(input: MsgpackReader, from: SocketAddress, depth: Depth): void {
    const { context, memberStates, pendingPings } = this.#parts;
    const type = input.bytes[input.at++];
    switch (type) {
      case messageType.ping:
        this.#handlePing(input, from);
        return;
      case messageType.indirectPing:
        this.#handleIndirectPing(input, from);
        return;
      case messageType.ack: {
        pendingPings.handleAck(decodeAck(input).seqNo);
        return;
      }
      case messageType.nack:
        pendingPings.handleNack(decodeNack(input));
        return;
      case messageType.suspect:
        memberStates.handleSuspect(decodeFailureReport(input));
        return;
      case messageType.alive:
        memberStates.handleAlive(decodeAlive(input), from.address);
        return;
      case messageType.dead:
        memberStates.handleDead(decodeFailureReport(input));
        return;
      case messageType.user:
        context.delegate.received(input.rest);
        return;
      case messageType.compound:
        this.#handleCompound(input, from, depth);
        return;
      default:
        this.#refuse("unknownType", from, `type ${type}`);
    }
  }

  /** Handles each message of a compound. An invalid message does not affect the others, unless there are many. */
  #handleCompound(input: MsgpackReader, from: SocketAddress, depth: Depth): void {
    if (depth === "part") throw new MalformedMessage("gossip compound inside another compound");
    let malformed = 0;
    const checkTime = timeLimit(this.#parts.context.timers);
    const truncated = decodeCompound(input.bytes, input.at, input.end, (start, end) => {
      if (start === end) return;
      checkTime();
      input.at = start;
      input.end = end;
      try {
        this.#handleMessage(input, from, "part");
      } catch (error) {
        if (!(error instanceof MalformedMessage) || ++malformed > wireLimits.malformedParts) throw error;
        this.#refuse("malformed", from, error.message);
      }
    });
    if (truncated > 0) this.#refuse("malformed", from, `${truncated} messages of a compound are truncated`);
  }

  #handlePing(input: MsgpackReader, from: SocketAddress): void {
    const { context, packetSender, reconnector } = this.#parts;
    const { seqNo, node, source } = decodePing(input);
    const sender = context.table.get(source.node);
    const replyTo = replyAddress(source, from);
    // The cluster of a living member that this node does not know should be this node's cluster too.
    if (source.node !== "" && (sender === undefined || isGone(sender))) reconnector.outsiderPinged(replyTo);
    if (node !== "" && node !== context.self) {
      this.#refuse("wrongNode", from, node);
      return;
    }
    packetSender.sendWithBroadcasts(replyTo, encodeAck({ seqNo, payload: new Uint8Array(0) }), sender);
  }

  /** Pings a third node on behalf of the sender and relays the answer. This ping has its own sequence number. */
  #handleIndirectPing(input: MsgpackReader, from: SocketAddress): void {
    const { context, packetSender, pendingPings, source } = this.#parts;
    const request = decodeIndirectPing(input);
    const parsed = readAddress(request.target);
    if (parsed === undefined || request.port === 0)
      throw new MalformedMessage("gossip message asks for an indirect ping without a target");
    if (pendingPings.isFull) {
      this.#refuse("tooManyRequests", from);
      return;
    }
    const requester = context.table.get(request.source.node);
    const reply = (message: Uint8Array) =>
      packetSender.sendWithBroadcasts(replyAddress(request.source, from), message, requester);
    const seqNo = pendingPings.nextSeqNo();
    const target = { address: parsed.address, port: request.port };
    const member = context.table.get(request.node);
    const sendPing = () =>
      packetSender.sendWithBroadcasts(target, encodePing({ seqNo, node: request.node, source }), member);
    // Only members are pinged repeatedly. Otherwise an attacker could make this node send three packets to any address
    // for each packet that it receives.
    const isMember = member?.port === target.port && member.address === target.address;
    pendingPings.add(seqNo, context.profile.probeTimeout, {
      ack: () => reply(encodeAck({ seqNo: request.seqNo, payload: new Uint8Array(0) })),
      ...(isMember && { resend: sendPing }),
      expired: () => {
        if (request.nack) reply(encodeNack(request.seqNo));
      },
    });
    sendPing();
  }

  #refuse(why: Refusal, from: SocketAddress, detail = ""): void {
    this.#parts.context.peerLog.refuse("a gossip packet", socketAddressText(from), why, detail);
  }
}

/** Returns the address to answer to: the one that the ping names or, for old peers, the source of the packet. */
function replyAddress(source: PingSource, from: SocketAddress): SocketAddress {
  const named = source.port > 0 ? readAddress(source.address) : undefined;
  return named === undefined ? from : { address: named.address, port: source.port };
}
