import {
  type DecodedPacket,
  decode,
  encode,
  type Packet,
  RECURSION_DESIRED,
  type RecordType,
} from "dns-packet";
import { type Id, type IpAddress, newId, parseAddress } from "../../../src/core/index.ts";

export { seededBelow as seeded } from "../../support/seeded-random.ts";

/** Returns `n` as a zero-padded hex ID. */
export function idOf(n: number): Id {
  return newId({ bytes: () => Buffer.from(n.toString(16).padStart(64, "0"), "hex") });
}

export function addresses(...texts: readonly string[]): readonly IpAddress[] {
  return texts.map(parseAddress);
}

/** Encodes a query as a stub resolver would. */
export function queryFor(name: string, type: RecordType = "A", more: Packet = {}): Buffer {
  return encode({ type: "query", id: 4711, flags: RECURSION_DESIRED, questions: [{ name, type }], ...more });
}

/** Returns an OPT record for the additional section of {@link queryFor}. */
export function opt(udpPayloadSize: number, more: { flags?: number; ednsVersion?: number } = {}): Packet {
  const record = { udpPayloadSize, extendedRcode: 0, ednsVersion: 0, flags: 0, flag_do: false, options: [] };
  return { additionals: [{ type: "OPT", name: ".", ...record, ...more }] };
}

/** A decoded response. Adds `rcode`, which is missing from the dns-packet typings. */
export type DecodedResponse = DecodedPacket & { readonly rcode: string };

export function decodeResponse(reply: Uint8Array | undefined): DecodedResponse {
  if (reply === undefined) throw new Error("there was no reply");
  return decode(Buffer.from(reply)) as DecodedResponse; // decode() sets rcode
}

/** Returns the sorted data of all answer records. */
export function dataOf(response: DecodedPacket): readonly string[] {
  return (response.answers ?? []).map((answer) => ("data" in answer ? String(answer.data) : "")).sort();
}
