import { createHash } from "node:crypto";
import { addressToBytes, type Ipv4, type Ipv6, parseIpv4 } from "./address.ts";
import type { Random } from "./clock.ts";
import { WeftError } from "./errors.ts";

declare const macBrand: unique symbol;

/** An Ethernet address (EUI-48) as canonical text: lower case, with colons, `02:42:0a:00:00:02`. */
export type MacAddress = string & { readonly [macBrand]: true };

const macText = /^[0-9a-f]{2}([:-])([0-9a-f]{2}\1){4}[0-9a-f]{2}$/i;

/**
 * Parses an address with colons or hyphens. Throws INVALID_MAC, also for multicast addresses and the all-zero address.
 */
export function parseMac(text: string): MacAddress {
  const invalid = (why: string) =>
    new WeftError("INVALID_MAC", `invalid MAC address ${JSON.stringify(text)}: ${why}`);
  if (!macText.test(text)) throw invalid("it should be six hexadecimal bytes, xx:xx:xx:xx:xx:xx");
  const bytes = Buffer.from(text.replace(/[:-]/g, ""), "hex");
  if (((bytes[0] ?? 0) & 1) === 1) throw invalid("it is a multicast address");
  if (bytes.every((byte) => byte === 0)) throw invalid("it is all zero");
  return macFromBytes(bytes);
}

const hexOf = Array.from({ length: 256 }, (_, byte) => byte.toString(16).padStart(2, "0"));

/** Returns the canonical text for six bytes. Throws INVALID_MAC for any other length. */
export function macFromBytes(bytes: Uint8Array): MacAddress {
  if (bytes.length !== 6) throw new WeftError("INVALID_MAC", `invalid MAC address of ${bytes.length} bytes`);
  let text = "";
  for (const byte of bytes) text += `${text === "" ? "" : ":"}${hexOf[byte]}`;
  return text as MacAddress;
}

/** Returns the six bytes of an address. */
export function macToBytes(mac: MacAddress): Uint8Array {
  return Buffer.from(mac.replaceAll(":", ""), "hex");
}

/**
 * Returns a random unicast address that is locally administered (IEEE 802: the second bit of the first byte is set).
 */
export function randomMac(random: Random): MacAddress {
  const bytes = Uint8Array.from(random.bytes(6));
  bytes[0] = ((bytes[0] ?? 0) & 0xfe) | 0x02;
  return macFromBytes(bytes);
}

/** The first four bytes of the MAC address that a node has in overlay networks. The last two are the node's number. */
export const nodeMacPrefix = 0x0257_0000;

/** Returns the MAC address that a node's bridges of overlay networks have. `number` is the node's in the cluster. */
export function nodeMac(number: number): MacAddress {
  const bytes = Buffer.alloc(6);
  bytes.writeUInt32BE(nodeMacPrefix);
  bytes.writeUInt16BE(number, 4);
  return macFromBytes(bytes);
}

/** Whether `mac` is the {@link nodeMac} of some number. */
export function isNodeMac(mac: MacAddress): boolean {
  return Buffer.from(macToBytes(mac)).readUInt32BE() === nodeMacPrefix;
}

/** Returns the address of which `mac` is the {@link macFromIpv4}, or undefined if it has another form. */
export function ipv4FromMac(mac: MacAddress): Ipv4 | undefined {
  return mac.startsWith("02:42:") ? parseIpv4(macToBytes(mac).subarray(2).join(".")) : undefined;
}

/**
 * Returns 02:42 and the four bytes of the address, as Docker does (moby: libnetwork/netutils/utils.go,
 * GenerateMACFromIP).
 */
export function macFromIpv4(address: Ipv4): MacAddress {
  return macFromBytes(Uint8Array.from([0x02, 0x42, ...addressToBytes(address)]));
}

/**
 * Returns 06 and five bytes of a hash of the address, which no {@link macFromIpv4} equals. For ten thousand addresses,
 * the probability that two get the same MAC address is 1 in 20,000.
 */
export function macFromIpv6(address: Ipv6): MacAddress {
  const hash = createHash("sha256").update(addressToBytes(address)).digest();
  return macFromBytes(Uint8Array.from([0x06, ...hash.subarray(0, 5)]));
}
