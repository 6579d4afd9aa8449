import { MalformedMessage } from "./malformed.ts";
import { messageType } from "./message-type.ts";

/** Bytes that a compound adds once, and for each of its messages. */
export const compoundHeaderOverhead = 2;
export const compoundOverhead = 2;
/** Limit of messages in a compound, which counts them in one byte. */
export const maxCompoundParts = 255;

/**
 * Encodes messages as one compound (memberlist: util.go, makeCompoundMessage). Takes at most {@link maxCompoundParts}
 * messages of less than 64 KiB each. The result begins with `headroom` unused bytes.
 */
export function encodeCompound(messages: readonly Uint8Array[], headroom = 0): Buffer {
  let length = headroom + compoundHeaderOverhead;
  for (const message of messages) length += compoundOverhead + message.length;
  const bytes = Buffer.allocUnsafe(length);
  bytes[headroom] = messageType.compound;
  bytes[headroom + 1] = messages.length;
  let lengthAt = headroom + compoundHeaderOverhead;
  let at = lengthAt + compoundOverhead * messages.length;
  for (const message of messages) {
    bytes[lengthAt++] = message.length >> 8;
    bytes[lengthAt++] = message.length & 0xff;
    bytes.set(message, at);
    at += message.length;
  }
  return bytes;
}

/**
 * Calls `take` with the start and the end of each message in a compound. The compound reaches from `start`, after its
 * type byte, to `end`. Returns how many messages are truncated; they are skipped. Throws {@link MalformedMessage} when
 * the list of lengths is truncated.
 */
export function decodeCompound(
  bytes: Buffer,
  start: number,
  end: number,
  take: (start: number, end: number) => void,
): number {
  const count = bytes[start];
  if (count === undefined || start >= end) throw new MalformedMessage("gossip compound is empty");
  let at = start + 1 + count * compoundOverhead;
  if (at > end) throw new MalformedMessage(`gossip compound of ${count} messages has ${end - start} bytes`);
  for (let i = 0; i < count; i++) {
    const next = at + bytes.readUInt16BE(start + 1 + i * compoundOverhead);
    if (next > end) return count - i;
    take(at, next);
    at = next;
  }
  return 0;
}
