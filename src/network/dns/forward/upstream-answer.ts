import { flag, headerBytes, rcode as rcodes, readUint16, recordType } from "../protocol.ts";
import { RecordChecker } from "./record-checker.ts";
import { hasQuestion, type UpstreamQuestion } from "./upstream-question.ts";

/** Size of the fixed fields after a record's name: TYPE, CLASS, TTL and RDLENGTH. */
const fixedBytes = 10;
/** TTLs above this value are treated as 0 (RFC 2181 §8). */
const maxTtl = 0x7fffffff;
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
  readonly hasQueryType: boolean;
  /** Number of records in each section. */
  readonly counts: readonly [answers: number, authorities: number, additionals: number];
  /** Offset of each record's TTL field, in order. RDLENGTH (two bytes) and RDATA follow it. */
  readonly ttlOffsets: readonly number[];
  /** Cache lifetime in seconds: the minimum TTL, or 0 if the answer is not cacheable. */
  readonly ttlSeconds: number;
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
  if ((flags & flag.TC) !== 0)
    return { kind: "truncated", answer: truncatedAnswer(message, question, flags) };
  return readRecords(message, question, flags);
}

function truncatedAnswer(message: Uint8Array, question: UpstreamQuestion, flags: number): UpstreamAnswer {
  return {
    kind: "answer",
    message: new Uint8Array(message.subarray(0, headerBytes + question.bytes.length)),
    rcode: flags & 0xf,
    authentic: false,
    truncated: true,
    hasQueryType: false,
    counts: [0, 0, 0],
    ttlOffsets: [],
    ttlSeconds: 0,
  };
}

/** Parser state accumulated across a message's records. */
interface ParseState {
  readonly counts: [answers: number, authorities: number, additionals: number];
  readonly ttlOffsets: number[];
  /** End offset of the last record to forward. */
  end: number;
  /** Set once an OPT or TSIG record is found. That record and all later ones are dropped. */
  skipRest: boolean;
  optSeen: boolean;
  /** The upper bits of the response code, from the OPT record (RFC 6891 §6.1.3). */
  extendedRcode: number;
  minTtl: number;
  hasQueryType: boolean;
  hasSoa: boolean;
}

function readRecords(message: Uint8Array, question: UpstreamQuestion, flags: number): UpstreamReply {
  const start = headerBytes + question.bytes.length;
  const checker = new RecordChecker(message);
  const state: ParseState = {
    counts: [0, 0, 0],
    ttlOffsets: [],
    end: start,
    skipRest: false,
    optSeen: false,
    extendedRcode: 0,
    minTtl: maxTtl,
    hasQueryType: false,
    hasSoa: false,
  };
  if (checker.endOfName(headerBytes) === undefined) return broken; // also registers the question name
  let at: number | undefined = start;
  for (const section of [0, 1, 2] as const) {
    for (let left = readUint16(message, 6 + 2 * section); left > 0; left--) {
      at = readRecord(message, at, section, question, checker, state);
      if (at === undefined) return broken;
    }
  }
  const code = state.extendedRcode | (flags & 0xf);
  if (code > 0xf) return { kind: "refusal", rcode: rcodes.SERVFAIL }; // e.g. BADVERS for weft's own EDNS
  return toAnswer(message, flags, state);
}

/** Parses the record at `start` into `state`. Returns its end offset, or undefined if malformed. */
function readRecord(
  message: Uint8Array,
  start: number,
  section: 0 | 1 | 2,
  question: UpstreamQuestion,
  checker: RecordChecker,
  state: ParseState,
): number | undefined {
  const fixed = checker.endOfName(start);
  if (fixed === undefined || fixed + fixedBytes > message.length) return undefined;
  const type = readUint16(message, fixed);
  const data = fixed + fixedBytes;
  const end = data + readUint16(message, fixed + 8);
  if (end > message.length) return undefined;
  if (type === recordType.OPT) {
    if (section !== 2 || state.optSeen) return undefined; // RFC 6891 §6.1.1
    state.optSeen = true;
    state.extendedRcode = (message[fixed + 4] ?? 0) << 4;
  }
  if (type === recordType.OPT || type === typeTsig) state.skipRest = true;
  if (state.skipRest) return end;
  const sameClass = readUint16(message, fixed + 2) === readUint16(question.bytes, question.bytes.length - 2);
  if (!sameClass || !checker.hasValidData(type, data, end)) return undefined;
  state.counts[section]++;
  state.ttlOffsets.push(fixed + 4);
  state.end = end;
  updateMinTtl(message, fixed + 4, type, section, end, state);
  if (section === 0 && (type === question.type || question.type === recordType.ANY))
    state.hasQueryType = true;
  return end;
}

function updateMinTtl(
  message: Uint8Array,
  offset: number,
  type: number,
  section: number,
  end: number,
  state: ParseState,
): void {
  let ttl = readTtl(message, offset);
  if (section === 1 && type === recordType.SOA) {
    state.hasSoa = true;
    // The SOA's last field, MINIMUM, caps the negative caching TTL (RFC 2308 §5).
    ttl = Math.min(ttl, readTtl(message, end - 4));
  }
  state.minTtl = Math.min(state.minTtl, ttl);
}

/** Reads the TTL at `offset`, in seconds. Out-of-range values are treated as 0. */
export function readTtl(message: Uint8Array, offset: number): number {
  const ttl = readUint16(message, offset) * 65_536 + readUint16(message, offset + 2);
  return ttl > maxTtl ? 0 : ttl;
}

function toAnswer(message: Uint8Array, flags: number, state: ParseState): UpstreamAnswer {
  const rcode = flags & 0xf;
  // A negative answer is cacheable only if an SOA record supplies its TTL (RFC 2308 §5).
  const cacheable = state.hasSoa || (rcode === rcodes.NOERROR && state.hasQueryType);
  return {
    kind: "answer",
    message: new Uint8Array(message.subarray(0, state.end)), // don't pin the 64 KiB buffer
    rcode,
    authentic: (flags & flag.AD) !== 0,
    truncated: false,
    hasQueryType: state.hasQueryType,
    counts: state.counts,
    ttlOffsets: state.ttlOffsets,
    ttlSeconds: cacheable ? state.minTtl : 0,
  };
}

/**
 * Whether the answer has a record of the queried type. False for NXDOMAIN and NODATA, including at the end of
 * a CNAME chain (RFC 2308 §2.1, §2.2).
 */
export function isPositive({ rcode, hasQueryType }: UpstreamAnswer): boolean {
  return rcode === rcodes.NOERROR && hasQueryType;
}
