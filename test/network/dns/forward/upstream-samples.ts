import { type Answer, encode, type Packet, type SoaAnswer } from "dns-packet";
import type { Query } from "../../../../src/network/dns/query.ts";
import { parseQuery } from "../../../../src/network/dns/query.ts";

export function toQuery(message: Uint8Array): Query {
  const incoming = parseQuery(message);
  if (incoming.kind !== "answer") throw new Error(`no query: ${incoming.kind}`);
  return incoming.query;
}

export function aRecords(name: string, ttl: number, ...data: readonly string[]): Answer[] {
  return data.map((address) => ({ type: "A", name, ttl, class: "IN", data: address }));
}

/** Builds an SOA record. `minimum` caps the negative caching TTL. */
export function soaRecord(name: string, ttl: number, minimum: number): SoaAnswer {
  const data = {
    mname: `ns.${name}`,
    rname: `admin.${name}`,
    serial: 1,
    refresh: 2,
    retry: 3,
    expire: 4,
    minimum,
  };
  return { type: "SOA", name, ttl, class: "IN", data };
}

/** The response fields that are not copied from the query. */
export interface ResponseParts {
  readonly rcode?: number;
  /** Additional header flags. */
  readonly flags?: number;
  readonly answers?: Answer[];
  readonly authorities?: Answer[];
  readonly additionals?: Answer[];
}

/** Encodes a response to `query` with dns-packet. */
export function responseTo(query: Uint8Array, parts: ResponseParts): Buffer {
  const { question, id } = toQuery(query);
  const response = {
    type: "response",
    id,
    flags: 0x0180 | (parts.rcode ?? 0) | (parts.flags ?? 0),
    questions: [],
    answers: parts.answers ?? [],
    authorities: parts.authorities ?? [],
    additionals: parts.additionals ?? [],
  } satisfies Packet;
  const message = encode(response);
  // Real servers echo the question byte for byte, whereas dns-packet would re-encode the name.
  const whole = Buffer.concat([message.subarray(0, 12), question.bytes, message.subarray(12)]);
  whole.writeUInt16BE(1, 4);
  return whole;
}
