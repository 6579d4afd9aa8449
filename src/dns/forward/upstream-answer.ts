import { flag, headerBytes, rcode as rcodes, readUint16, recordType } from "../protocol.ts";
import { RecordChecker } from "./record-checker.ts";
import { hasQuestion, type UpstreamQuestion } from "./upstream-question.ts";

/** Size of the fixed fields after a record's name: TYPE, CLASS, TTL and RDLENGTH. */
const fixedBytes = 10;
/** TTLs above this value are treated as 0 (RFC 2181 §8). */
const largestTtl = 0x7fffffff;
/** TSIG (transaction signature), valid only on the hop between weft and the upstream (RFC 8945). */
const typeTsig = 250;

/** A validated upstream response with rcode NOERROR or NXDOMAIN. */
export interface UpstreamAnswer {
  readonly kind: "answer";
  /**
   * The response up to, but excluding, the first OPT or TSIG record. Those two are never forwarded, and
   * anything after them is an optional additional record. All names in the message have been validated.
   */
  readonly message: Uint8Array;
  readonly rcode: number;
  /** The AD flag: the upstream validated the answer with DNSSEC (RFC 4035 §3.2.3). */
  readonly authentic: boolean;
  /** The TC flag. Records are omitted: they didn't fit in a datagram and TCP was unavailable. */
  readonly truncated: boolean;
  /** Whether the answer section has a record of the queried type, as opposed to only CNAMEs. */
  readonly hasWantedType: boolean;
  /** Number of records in each section. */
  readonly counts: readonly [answers: number, authorities: number, additionals: number];
  /** Offset of each record's TTL field, in order. RDLENGTH (two bytes) and RDATA follow it. */
  readonly ttlOffsets: readonly number[];
  /** Cache lifetime in seconds: the minimum TTL, or 0 if the answer is not cacheable. */
  readonly lifeSeconds: number;
}

/**
 * A parsed upstream response. "truncated" means the query must be retried over TCP. "stray" means the
 * response doesn't match the query and may be spoofed.
 */
export type UpstreamReply =
  | UpstreamAnswer
  | { readonly kind: "refusal"; readonly rcode: number }
  | { readonly kind: "truncated"; readonly answer: UpstreamAnswer }
  | { readonly kind: "stray" }
  | { readonly kind: "broken" };

const stray: UpstreamReply = { kind: "stray" };
const broken: UpstreamReply = { kind: "broken" };

/**
 * Parses an upstream response, which must echo the query's `question` and `id` (RFC 5452 §9.1). Error
 * responses may omit the question, as old servers without EDNS do. Never throws.
 */
export function readUpstreamReply(
  message: Uint8Array,
  question: UpstreamQuestion,
  id: number,
): UpstreamReply {
  if (message.length < headerBytes || readUint16(message, 0) !== id) return stray;
  const flags = readUint16(message, 2);
  if ((flags & flag.QR) === 0 || (flags & flag.OPCODE) !== 0) return stray;
  const code = flags & 0xf;
  const final = code === rcodes.NOERROR || code === rcodes.NXDOMAIN;
  const questions = readUint16(message, 4);
  if (questions === 0 && !final) return { kind: "refusal", rcode: code };
  if (questions !== 1 || !hasQuestion(message, headerBytes, question.bytes)) return stray;
  if (!final) return { kind: "refusal", rcode: code };
  if ((flags & flag.TC) !== 0) return { kind: "truncated", answer: bareAnswer(message, question, flags) };
  return readRecords(message, question, flags);
}

function bareAnswer(message: Uint8Array, question: UpstreamQuestion, flags: number): UpstreamAnswer {
  return {
    kind: "answer",
    message: new Uint8Array(message.subarray(0, headerBytes + question.bytes.length)),
    rcode: flags & 0xf,
    authentic: false,
    truncated: true,
    hasWantedType: false,
    counts: [0, 0, 0],
    ttlOffsets: [],
    lifeSeconds: 0,
  };
}

/** Parser state accumulated across a message's records. */
interface Walk {
  readonly counts: [answers: number, authorities: number, additionals: number];
  readonly ttlOffsets: number[];
  /** End offset of the last record to forward. */
  end: number;
  /** Set at the first OPT or TSIG record. It and all later records are dropped. */
  cut: boolean;
  optSeen: boolean;
  /** The upper bits of the response code, from the OPT record (RFC 6891 §6.1.3). */
  extendedRcode: number;
  smallestTtl: number;
  hasWantedType: boolean;
  hasSoa: boolean;
}

function readRecords(message: Uint8Array, question: UpstreamQuestion, flags: number): UpstreamReply {
  const start = headerBytes + question.bytes.length;
  const checker = new RecordChecker(message);
  const walk: Walk = {
    counts: [0, 0, 0],
    ttlOffsets: [],
    end: start,
    cut: false,
    optSeen: false,
    extendedRcode: 0,
    smallestTtl: largestTtl,
    hasWantedType: false,
    hasSoa: false,
  };
  if (checker.endOfName(headerBytes) === undefined) return broken; // also registers the question name
  let at: number | undefined = start;
  for (const section of [0, 1, 2] as const) {
    for (let left = readUint16(message, 6 + 2 * section); left > 0; left--) {
      at = readRecord(message, at, section, question, checker, walk);
      if (at === undefined) return broken;
    }
  }
  const code = walk.extendedRcode | (flags & 0xf);
  if (code > 0xf) return { kind: "refusal", rcode: rcodes.SERVFAIL }; // e.g. BADVERS for weft's own EDNS
  return toAnswer(message, flags, walk);
}

/** Parses the record at `start` into `walk`. Returns its end offset, or undefined if malformed. */
function readRecord(
  message: Uint8Array,
  start: number,
  section: 0 | 1 | 2,
  question: UpstreamQuestion,
  checker: RecordChecker,
  walk: Walk,
): number | undefined {
  const fixed = checker.endOfName(start);
  if (fixed === undefined || fixed + fixedBytes > message.length) return undefined;
  const type = readUint16(message, fixed);
  const data = fixed + fixedBytes;
  const end = data + readUint16(message, fixed + 8);
  if (end > message.length) return undefined;
  if (type === recordType.OPT) {
    if (section !== 2 || walk.optSeen) return undefined; // RFC 6891 §6.1.1
    walk.optSeen = true;
    walk.extendedRcode = (message[fixed + 4] ?? 0) << 4;
  }
  if (type === recordType.OPT || type === typeTsig) walk.cut = true;
  if (walk.cut) return end;
  const sameClass = readUint16(message, fixed + 2) === readUint16(question.bytes, question.bytes.length - 2);
  if (!sameClass || !checker.hasValidData(type, data, end)) return undefined;
  walk.counts[section]++;
  walk.ttlOffsets.push(fixed + 4);
  walk.end = end;
  noteTtl(message, fixed + 4, type, section, end, walk);
  if (section === 0 && (type === question.type || question.type === recordType.ANY))
    walk.hasWantedType = true;
  return end;
}

function noteTtl(
  message: Uint8Array,
  offset: number,
  type: number,
  section: number,
  end: number,
  walk: Walk,
): void {
  let ttl = readTtl(message, offset);
  if (section === 1 && type === recordType.SOA) {
    walk.hasSoa = true;
    // The SOA's last field, MINIMUM, caps the negative caching TTL (RFC 2308 §5).
    ttl = Math.min(ttl, readTtl(message, end - 4));
  }
  walk.smallestTtl = Math.min(walk.smallestTtl, ttl);
}

/** Reads the TTL at `offset`, in seconds. Out-of-range values are treated as 0. */
export function readTtl(message: Uint8Array, offset: number): number {
  const ttl = readUint16(message, offset) * 65_536 + readUint16(message, offset + 2);
  return ttl > largestTtl ? 0 : ttl;
}

function toAnswer(message: Uint8Array, flags: number, walk: Walk): UpstreamAnswer {
  const rcode = flags & 0xf;
  // A negative answer is cacheable only if an SOA record supplies its TTL (RFC 2308 §5).
  const cacheable = walk.hasSoa || (rcode === rcodes.NOERROR && walk.hasWantedType);
  return {
    kind: "answer",
    message: new Uint8Array(message.subarray(0, walk.end)), // don't pin the 64 KiB buffer
    rcode,
    authentic: (flags & flag.AD) !== 0,
    truncated: false,
    hasWantedType: walk.hasWantedType,
    counts: walk.counts,
    ttlOffsets: walk.ttlOffsets,
    lifeSeconds: cacheable ? walk.smallestTtl : 0,
  };
}

/**
 * Whether the answer has a record of the queried type. False for NXDOMAIN and NODATA, including at the end of
 * a CNAME chain (RFC 2308 §2.1, §2.2).
 */
export function isPositive({ rcode, hasWantedType }: UpstreamAnswer): boolean {
  return rcode === rcodes.NOERROR && hasWantedType;
}
