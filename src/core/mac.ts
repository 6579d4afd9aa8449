import { createHash } from "node:crypto";
import { addressToBytes, type Ipv4, type Ipv6, parseIpv4 } from "./address.ts";
import type { Random } from "./clock.ts";
import { WeftError } from "./errors.ts";

declare const macBrand: unique symbol;

/** A MAC address (EUI-48) in canonical form, lowercase with colons: `02:42:0a:00:00:02`. */
export type MacAddress = string & { readonly [macBrand]: true };

const macPattern = /^[0-9a-f]{2}([:-])([0-9a-f]{2}\1){4}[0-9a-f]{2}$/i;

/** Parses a colon- or hyphen-separated MAC. Throws INVALID_MAC if malformed, multicast or all zero. */
export function parseMac(text: string): MacAddress {
  const invalid = (why: string) =>
    new WeftError("INVALID_MAC", `invalid MAC address ${JSON.stringify(text)}: ${why}`);
  if (!macPattern.test(text)) throw invalid("expected six hexadecimal bytes (xx:xx:xx:xx:xx:xx)");
  const bytes = Buffer.from(text.replace(/[:-]/g, ""), "hex");
  if (((bytes[0] ?? 0) & 1) === 1) throw invalid("must not be a multicast address");
  if (bytes.every((byte) => byte === 0)) throw invalid("must not be all zeros");
  return macFromBytes(bytes);
}

const hexOf = Array.from({ length: 256 }, (_, byte) => byte.toString(16).padStart(2, "0"));

/** Formats six bytes as a MAC address. Throws INVALID_MAC for any other length. */
export function macFromBytes(bytes: Uint8Array): MacAddress {
  if (bytes.length !== 6)
    throw new WeftError("INVALID_MAC", `invalid MAC address length: ${bytes.length} bytes`);
  let text = "";
  for (const byte of bytes) text += `${text === "" ? "" : ":"}${hexOf[byte]}`;
  return text as MacAddress;
}

export function macToBytes(mac: MacAddress): Uint8Array {
  return Buffer.from(mac.replaceAll(":", ""), "hex");
}

/** Returns a random, locally administered unicast address (IEEE 802: bit 0x02 of the first byte). */
export function randomMac(random: Random): MacAddress {
  const bytes = Uint8Array.from(random.bytes(6));
  bytes[0] = ((bytes[0] ?? 0) & 0xfe) | 0x02;
  return macFromBytes(bytes);
}

/** The first four bytes of a node's MAC on overlay networks. The last two are the node number. */
export const nodeMacPrefix = 0x0257_0000;

/** Returns the MAC address of a node's overlay bridges, derived from its node number. */
export function nodeMac(number: number): MacAddress {
  const bytes = Buffer.alloc(6);
  bytes.writeUInt32BE(nodeMacPrefix);
  bytes.writeUInt16BE(number, 4);
  return macFromBytes(bytes);
}

/** Whether `mac` is in the {@link nodeMac} range. */
export function isNodeMac(mac: MacAddress): boolean {
  return Buffer.from(macToBytes(mac)).readUInt32BE() === nodeMacPrefix;
}

/** The inverse of {@link macFromIpv4}. Returns undefined for any other MAC address. */
export function ipv4FromMac(mac: MacAddress): Ipv4 | undefined {
  return mac.startsWith("02:42:") ? parseIpv4(macToBytes(mac).subarray(2).join(".")) : undefined;
}

/**
 * Returns 02:42 followed by the four IP bytes, as Docker does (moby: libnetwork/netutils/utils.go,
 * GenerateMACFromIP).
 */
export function macFromIpv4(address: Ipv4): MacAddress {
  return macFromBytes(Uint8Array.from([0x02, 0x42, ...addressToBytes(address)]));
}

/**
 * Returns 06 followed by five bytes of the address's hash, so it never collides with {@link macFromIpv4}.
 * Among 10,000 addresses, the chance of any collision is about 1 in 20,000.
 */
export function macFromIpv6(address: Ipv6): MacAddress {
  const hash = createHash("sha256").update(addressToBytes(address)).digest();
  return macFromBytes(Uint8Array.from([0x06, ...hash.subarray(0, 5)]));
}
