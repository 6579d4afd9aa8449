/** The parts of a query, any of which may be invalid. */
export interface MessageParts {
  readonly id?: number;
  /** The 16-bit header flags. Defaults to RD only. */
  readonly flags?: number;
  /** Record counts for the four sections. Defaults to one question. */
  readonly counts?: readonly [number, number, number, number];
  /** The bytes after the header. Defaults to a question for `web`. */
  readonly body?: Uint8Array;
}

export function messageOf({ id = 4711, flags = 0x0100, counts, body }: MessageParts): Buffer {
  const header = Buffer.alloc(12);
  for (const [i, number] of [id, flags, ...(counts ?? [1, 0, 0, 0])].entries()) {
    header.writeUInt16BE(number, 2 * i);
  }
  return Buffer.concat([header, body ?? question(web)]);
}

/** The name `web` in wire format. */
export const web = Buffer.from("\x03web\0");

/** Encodes a question, by default with type A and class IN. */
export function question(name: Uint8Array, type = 1, dnsClass = 1): Buffer {
  return Buffer.concat([name, Buffer.of(type >> 8, type & 0xff, dnsClass >> 8, dnsClass & 0xff)]);
}

/** Encodes an OPT record with `options` as its RDATA. Pass `length` to fake the RDLENGTH. */
export function optRecord(options: Uint8Array, length = options.length): Buffer {
  const fixed = Buffer.from([0, 0, 41, 0x04, 0xd0, 0, 0, 0, 0, length >> 8, length & 0xff]);
  return Buffer.concat([fixed, options]);
}

/** Encodes a compression pointer (RFC 1035 §4.1.4). */
export function pointer(to: number): Buffer {
  return Buffer.of(0xc0 | (to >> 8), to & 0xff);
}
