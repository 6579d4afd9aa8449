const maxNameBytes = 255;
const maxLabelBytes = 63;

/** An RDATA layout: leading bytes, the number of domain names, and trailing bytes (or "any"). */
type Layout = readonly [before: number, names: number, after: number | "any"];

/**
 * RDATA layouts by record type. Covers types whose names may be compressed (RFC 1035 §3.3, RFC 3597 §4),
 * types with uncompressed names that can be pointer targets, and address records.
 */
const layouts: ReadonlyMap<number, Layout> = new Map([
  [1, [4, 0, 0]], // A
  [2, [0, 1, 0]], // NS
  [3, [0, 1, 0]], // MD
  [4, [0, 1, 0]], // MF
  [5, [0, 1, 0]], // CNAME
  [6, [0, 2, 20]], // SOA
  [7, [0, 1, 0]], // MB
  [8, [0, 1, 0]], // MG
  [9, [0, 1, 0]], // MR
  [12, [0, 1, 0]], // PTR
  [14, [0, 2, 0]], // MINFO
  [15, [2, 1, 0]], // MX
  [17, [0, 2, 0]], // RP
  [18, [2, 1, 0]], // AFSDB
  [21, [2, 1, 0]], // RT
  [24, [18, 1, "any"]], // SIG
  [26, [2, 2, 0]], // PX
  [28, [16, 0, 0]], // AAAA
  [30, [0, 1, "any"]], // NXT
  [33, [6, 1, 0]], // SRV
  [36, [2, 1, 0]], // KX
  [39, [0, 1, 0]], // DNAME
  [46, [18, 1, "any"]], // RRSIG
  [47, [0, 1, "any"]], // NSEC
  [64, [2, 1, "any"]], // SVCB
  [65, [2, 1, "any"]], // HTTPS
]);

const typeNaptr = 35;

// Indexed by message offset: the remaining name length if a validated label starts there, otherwise 0.
// Sharing the buffer is safe because messages are validated synchronously, one at a time.
const lengths = new Uint8Array(65_536);

/**
 * Validates the names and RDATA in a DNS message. In message order, call {@link endOfName} for each name
 * outside RDATA and {@link hasValidData} for each record.
 *
 * A name may end in a compression pointer (RFC 1035 §4.1.4), but it must point to a label of an already
 * validated name. This rules out loops, pointers to pointers, and pointers into TTLs, which are rewritten for
 * cached answers. It also bounds the cost of a message full of pointers. Only one checker may be in use at a
 * time.
 */
export class RecordChecker {
  readonly #message: Uint8Array;

  constructor(message: Uint8Array) {
    this.#message = message;
    lengths.fill(0, 0, message.length);
  }

  /** Returns the offset after the name at `start`, or undefined if the name or its pointer is invalid. */
  endOfName(start: number): number | undefined {
    let at = start;
    for (;;) {
      const size = this.#message[at];
      if (size === undefined || at - start >= maxNameBytes) return undefined;
      if (size === 0) return this.#markLabels(start, at, 1) ? at + 1 : undefined;
      if (size > maxLabelBytes) break;
      at += size + 1;
    }
    const [high = 0, low] = [this.#message[at], this.#message[at + 1]];
    if (high < 0xc0 || low === undefined) return undefined;
    const target = ((high & 0x3f) << 8) | low;
    // Entries past the end of this message may be left over from an earlier, longer message.
    const rest = target < at ? (lengths[target] ?? 0) : 0;
    return rest > 0 && this.#markLabels(start, at, rest) ? at + 2 : undefined;
  }

  /**
   * Whether the RDATA from `start` to `end` matches its type's layout. Unknown types are not checked, since
   * clients treat them as opaque and follow no pointers in them.
   */
  hasValidData(type: number, start: number, end: number): boolean {
    if (type === typeNaptr) return this.endOfName(this.#skipNaptrStrings(start)) === end;
    const layout = layouts.get(type);
    if (layout === undefined) return true;
    const [before, names, after] = layout;
    let at: number | undefined = start + before;
    for (let i = 0; i < names; i++) {
      at = this.endOfName(at);
      if (at === undefined) return false;
    }
    return after === "any" ? at <= end : at + after === end;
  }

  /** Skips a NAPTR record's order, preference and three length-prefixed strings (RFC 3403 §4.1). */
  #skipNaptrStrings(start: number): number {
    let at = start + 4;
    for (let i = 0; i < 3; i++) at += 1 + (this.#message[at] ?? 0);
    return at;
  }

  /**
   * Marks the labels from `start` to `last` as valid pointer targets. `rest` is the length of the remainder
   * of the name. Returns false if the name is too long.
   */
  #markLabels(start: number, last: number, rest: number): boolean {
    if (last - start + rest > maxNameBytes) return false;
    for (let at = start; at < last; at += (this.#message[at] ?? 0) + 1) lengths[at] = last - at + rest;
    return true;
  }
}
