import {
  addressToBytes,
  type MacAddress,
  macFromBytes,
  macToBytes,
  parseAddress,
} from "../../../src/core/index.ts";
import { type IpPayload, icmp } from "./messages.ts";

/** Neighbor Discovery messages (RFC 4861 §4) are valid only with a hop limit of 255. */
export const onLinkHopLimit = 255;
/** The link-local all-nodes multicast address and its MAC address. */
export const allNodes = {
  address: "ff02::1",
  mac: macFromBytes(Buffer.from("333300000001", "hex")),
} as const;

/** Builds an unsolicited neighbor advertisement with the Override flag set (RFC 4861 §4.4). */
export function neighborAdvertisement(target: string, mac: MacAddress): IpPayload {
  const override = 0x20;
  return icmp(
    6,
    136,
    0,
    Buffer.concat([Buffer.from([override, 0, 0, 0]), bytesOf(target), linkAddress(2, mac)]),
  );
}

/** Builds a neighbor solicitation for `target`, sent from `mac` (RFC 4861 §4.3). */
export function neighborSolicitation(target: string, mac: MacAddress): IpPayload {
  return icmp(6, 135, 0, Buffer.concat([Buffer.alloc(4), bytesOf(target), linkAddress(1, mac)]));
}

export interface RouterAdvert {
  /** How long the sender may be used as a default router. 0 means it is not one. */
  readonly lifetimeSeconds: number;
  /** A /64 prefix for address autoconfiguration (RFC 4861 §4.6.2). */
  readonly prefix?: string;
  /** A recursive DNS server (RFC 8106 §5.1). */
  readonly nameServer?: string;
}

/** Builds a router advertisement (RFC 4861 §4.2). */
export function routerAdvertisement({ lifetimeSeconds, prefix, nameServer }: RouterAdvert): IpPayload {
  const head = Buffer.alloc(12);
  head[0] = 64; // hop limit
  head.writeUInt16BE(lifetimeSeconds, 2);
  const anHour = Buffer.from([0, 0, 0x0e, 0x10]);
  const options = [
    ...(prefix === undefined
      ? []
      : [Buffer.from([3, 4, 64, 0xc0]), anHour, anHour, Buffer.alloc(4), bytesOf(prefix)]),
    ...(nameServer === undefined ? [] : [Buffer.from([25, 3, 0, 0]), anHour, bytesOf(nameServer)]),
  ];
  return icmp(6, 134, 0, Buffer.concat([head, ...options]));
}

/** Builds an ICMPv6 redirect that sends traffic for `destination` to `nextHop` (RFC 4861 §4.5). */
export function redirect(destination: string, nextHop: string, mac: MacAddress): IpPayload {
  return icmp(
    6,
    137,
    0,
    Buffer.concat([Buffer.alloc(4), bytesOf(nextHop), bytesOf(destination), linkAddress(2, mac)]),
  );
}

/** Builds a source (type 1) or target (type 2) link-layer address option (RFC 4861 §4.6.1). */
function linkAddress(type: 1 | 2, mac: MacAddress): Buffer {
  return Buffer.concat([Buffer.from([type, 1]), macToBytes(mac)]);
}

function bytesOf(address: string): Uint8Array {
  return addressToBytes(parseAddress(address));
}

/** Returns the solicited-node multicast address (RFC 4291 §2.7.1) and its MAC address. */
export function solicitedNode(address: string): { readonly address: string; readonly mac: MacAddress } {
  const [a = 0, b = 0, c = 0] = bytesOf(address).subarray(13);
  const hex = (value: number) => value.toString(16).padStart(2, "0");
  return {
    address: `ff02::1:ff${hex(a)}:${hex(b)}${hex(c)}`,
    mac: macFromBytes(Buffer.from([0x33, 0x33, 0xff, a, b, c])),
  };
}
