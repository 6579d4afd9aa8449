import { ednsUdpBytes, flag, headerBytes, readUint16, recordType } from "../protocol.ts";
import type { Query } from "../query.ts";
import { optBytes } from "../response.ts";

/** A DNS question to forward upstream. Queries with the same `key` share one lookup. */
export interface UpstreamQuestion {
  /** Deduplication key, identical for queries that can share an answer. */
  readonly key: string;
  /** The lowercased name, type and class, in wire format. */
  readonly bytes: Uint8Array;
  readonly type: number;
  /** The client's RD and CD flags, in their header bit positions. */
  readonly flags: number;
  /** The client's DO bit (RFC 3225). */
  readonly dnssecOk: boolean;
}

/** Size of the QTYPE and QCLASS fields that follow the name. */
const fixedBytes = 4;

/**
 * Builds the upstream question for a client query, lowercasing the name and keeping the RD, CD and DO flags.
 * EDNS options are stripped because answers are shared between clients, so they must not depend on one
 * client's cookie or subnet.
 */
export function upstreamQuestion({ question, flags, edns }: Query): UpstreamQuestion {
  const bytes = lowerCase(question.bytes);
  const forwarded = flags & (flag.RD | flag.CD);
  const dnssecOk = edns?.dnssecOk ?? false;
  const variant =
    (dnssecOk ? 1 : 0) + ((forwarded & flag.RD) === 0 ? 0 : 2) + ((forwarded & flag.CD) === 0 ? 0 : 4);
  const text = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString("latin1");
  return { key: `${variant}${text}`, bytes, type: question.type, flags: forwarded, dnssecOk };
}

/** Returns a lowercased copy. Length bytes are at most 63, so they can't be mistaken for letters. */
function lowerCase(question: Uint8Array): Uint8Array {
  const copy = new Uint8Array(question);
  for (let i = 0; i < copy.length - fixedBytes; i++) {
    const byte = copy[i] ?? 0;
    if (byte >= 0x41 && byte <= 0x5a) copy[i] = byte | 0x20;
  }
  return copy;
}

/** Whether `message` contains `question` at `offset`, ignoring case (RFC 4343). */
export function hasQuestion(message: Uint8Array, offset: number, question: Uint8Array): boolean {
  const nameBytes = question.length - fixedBytes;
  if (offset + question.length > message.length) return false;
  for (let i = 0; i < nameBytes; i++) {
    const byte = message[offset + i] ?? 0;
    if ((byte >= 0x41 && byte <= 0x5a ? byte | 0x20 : byte) !== question[i]) return false;
  }
  return (
    readUint16(message, offset + nameBytes) === readUint16(question, nameBytes) &&
    readUint16(message, offset + nameBytes + 2) === readUint16(question, nameBytes + 2)
  );
}

/**
 * Encodes an upstream query. If `edns` is set, the query advertises weft's UDP payload size and carries the
 * DO bit; some old servers reject this. AD is always set so that the server reports whether it validated the
 * answer (RFC 6840 §5.7).
 */
export function encodeUpstreamQuery(question: UpstreamQuestion, id: number, edns: boolean): Buffer {
  const message = Buffer.alloc(headerBytes + question.bytes.length + (edns ? optBytes : 0));
  message.writeUInt16BE(id, 0);
  message.writeUInt16BE(question.flags | flag.AD, 2);
  message.writeUInt16BE(1, 4);
  message.set(question.bytes, headerBytes);
  if (!edns) return message;
  const opt = headerBytes + question.bytes.length;
  message.writeUInt16BE(1, 10);
  message.writeUInt16BE(recordType.OPT, opt + 1);
  message.writeUInt16BE(ednsUdpBytes, opt + 3);
  message.writeUInt16BE(question.dnssecOk ? 0x8000 : 0, opt + 7);
  return message;
}
