import {
  classIn,
  type DnsTransport,
  ednsUdpBytes,
  flag,
  headerBytes,
  maxTcpBytes,
  maxUdpBytes,
  plainUdpBytes,
  recordType,
} from "./protocol.ts";
import type { PartialQuery, Query } from "./query.ts";
import { type Answer, ttlSeconds } from "./resolver.ts";

/** Length of an OPT record without options, in bytes. */
export const optBytes = 11;
/** Record size excluding RDATA: compression pointer, TYPE, CLASS, TTL and RDLENGTH. */
const recordOverhead = 12;
/** Compression pointer to the question name (RFC 1035 §4.1.4), so records echo the client's case. */
const pointerToQuestion = 0xc000 | headerBytes;

/** Returns the maximum response size for `query`, in bytes. */
export function answerLimit(query: PartialQuery, transport: DnsTransport): number {
  if (transport === "tcp") return maxTcpBytes;
  const offered = query.edns?.udpBytes ?? plainUdpBytes;
  return Math.min(Math.max(offered, plainUdpBytes), maxUdpBytes);
}

/**
 * Encodes a response with as many records as fit in `limit` bytes, which must be at least 512. Sets TC if any
 * are left out, so that the client retries over TCP.
 */
export function encodeAnswer(query: Query, answer: Answer, limit: number): Buffer {
  const { records, canonicalName } = answer;
  const bare = headerBytes + query.question.bytes.length + (query.edns === undefined ? 0 : optBytes);
  let length = bare + (canonicalName === undefined ? 0 : recordOverhead + canonicalName.length);
  let count = 0;
  for (const record of records) {
    if (length + recordOverhead + record.length > limit) break;
    length += recordOverhead + record.length;
    count++;
  }
  const message = Buffer.allocUnsafe(length);
  const extra = (answer.authoritative ? flag.AA : 0) | (count < records.length ? flag.TC : 0);
  let at = writeStart(message, query, answer.rcode, extra, count + (canonicalName === undefined ? 0 : 1));
  let name = pointerToQuestion;
  if (canonicalName !== undefined) {
    at = writeRecord(message, at, name, recordType.CNAME, canonicalName);
    name = 0xc000 | (at - canonicalName.length);
  }
  for (let i = 0; i < count; i++) at = writeRecord(message, at, name, query.question.type, records[i]);
  writeOpt(message, at, query, answer.rcode);
  return message;
}

/** Encodes an error response with no records. Echoes the question if it could be parsed. */
export function encodeErrorReply(query: PartialQuery, rcode: number): Buffer {
  const length =
    headerBytes + (query.question?.bytes.length ?? 0) + (query.edns === undefined ? 0 : optBytes);
  const message = Buffer.allocUnsafe(length);
  writeOpt(message, writeStart(message, query, rcode, 0, 0), query, rcode);
  return message;
}

/** Writes the header and the question. Returns the offset after them. */
function writeStart(
  message: Buffer,
  query: PartialQuery,
  rcode: number,
  extra: number,
  answers: number,
): number {
  const echoed = query.flags & (flag.OPCODE | flag.RD | flag.CD);
  message.writeUInt16BE(query.id, 0);
  message.writeUInt16BE(flag.QR | flag.RA | echoed | extra | (rcode & 0xf), 2);
  message.writeUInt16BE(query.question === undefined ? 0 : 1, 4);
  message.writeUInt16BE(answers, 6);
  message.writeUInt16BE(0, 8);
  message.writeUInt16BE(query.edns === undefined ? 0 : 1, 10);
  if (query.question === undefined) return headerBytes;
  message.set(query.question.bytes, headerBytes);
  return headerBytes + query.question.bytes.length;
}

/** Writes a record. `name` is a compression pointer. Returns the offset after the record. */
function writeRecord(
  message: Buffer,
  start: number,
  name: number,
  type: number,
  data: Uint8Array | undefined,
): number {
  if (data === undefined) return start; // unreachable: the caller checks the count
  message.writeUInt16BE(name, start);
  message.writeUInt16BE(type, start + 2);
  message.writeUInt16BE(classIn, start + 4);
  message.writeUInt32BE(ttlSeconds, start + 6);
  message.writeUInt16BE(data.length, start + 10);
  message.set(data, start + recordOverhead);
  return start + recordOverhead + data.length;
}

/**
 * Writes an OPT record if the query had one. It contains weft's UDP payload size and the client's DO bit, but
 * no options (RFC 6891 §6.1.2, RFC 3225 §3).
 */
export function writeOpt(message: Buffer, start: number, query: PartialQuery, rcode: number): void {
  if (query.edns === undefined) return;
  message.writeUInt8(0, start);
  message.writeUInt16BE(recordType.OPT, start + 1);
  message.writeUInt16BE(ednsUdpBytes, start + 3);
  message.writeUInt8(rcode >> 4, start + 5);
  message.writeUInt8(0, start + 6);
  message.writeUInt16BE(query.edns.dnssecOk ? 0x8000 : 0, start + 7);
  message.writeUInt16BE(0, start + 9);
}
