import { addressFromBytes, type IpAddress, isIpv4 } from "../../../core/index.ts";
import type { Member, MemberState } from "../cluster.ts";

/** What this node knows about a member. Records are immutable; a change replaces the record. */
export interface MemberRecord extends Member {
  readonly incarnation: number;
  /** `address` as 4 or 16 bytes. */
  readonly addressBytes: Uint8Array;
  /** Six bytes, see {@link versionBytes}. Empty when the member never sent its versions. */
  readonly versions: Uint8Array;
  /** When the member entered its state, in ms of the monotonic clock. */
  readonly changedAt: number;
}

/** The states by their number on the wire. */
const states: readonly MemberState[] = ["alive", "suspect", "dead", "left"];

/** Returns the number of a state on the wire. */
export function stateNumber(state: MemberState): number {
  return states.indexOf(state);
}

/** Returns the state with this number on the wire, or undefined for an unknown number. */
export function stateOf(number: number): MemberState | undefined {
  return states[number];
}

/** Whether the member is dead or left. */
export function isGone({ state }: Member): boolean {
  return state === "dead" || state === "left";
}

const mappedPrefix = Buffer.from("00000000000000000000ffff", "hex");

/**
 * Parses an address that a peer sent: 4 or 16 bytes. IPv4-mapped IPv6 becomes IPv4. Returns undefined for any other
 * length, and for an address that no single host has: 0.0.0.0/8, ::, multicast and broadcast.
 */
export function readAddress(bytes: Uint8Array): { address: IpAddress; bytes: Uint8Array } | undefined {
  const isMapped = bytes.length === 16 && mappedPrefix.compare(bytes, 0, 12) === 0;
  const plain = isMapped ? bytes.subarray(12) : bytes;
  if (plain.length !== 4 && plain.length !== 16) return undefined;
  const [first = 0] = plain;
  const isOfOneHost =
    plain.length === 4 ? first > 0 && first < 224 : first < 0xff && plain.some((byte) => byte > 0);
  return isOfOneHost ? { address: addressFromBytes(plain), bytes: plain } : undefined;
}

/** Whether two arrays hold the same bytes. */
export function sameBytes(a: Uint8Array, b: Uint8Array): boolean {
  if (a === b) return true;
  if (a.length !== b.length) return false;
  for (let i = 0; i < a.length; i++) if (a[i] !== b[i]) return false;
  return true;
}

/** Whether a member has the address that a peer sent. An IPv4 address equals its IPv4-mapped IPv6 form. */
export function hasAddress({ addressBytes, address }: MemberRecord, bytes: Uint8Array): boolean {
  if (sameBytes(addressBytes, bytes)) return true;
  return bytes.length === 16 && isIpv4(address) && readAddress(bytes)?.address === address;
}
