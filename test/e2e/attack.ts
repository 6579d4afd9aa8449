import type { MacAddress } from "../../src/core/index.ts";
import {
  echoRequest,
  frame,
  type IpHeader,
  type IpPayload,
  packet,
  type RawLink,
  tcp,
  udp,
} from "../support/packets/index.ts";
import type { PlainAddresses } from "./sandbox-addresses.ts";

export const families = ["ipv4", "ipv6"] as const;
export type FamilyName = (typeof families)[number];

/** A raw-socket sender and receiver on a link connected to the host. */
export interface Station {
  readonly link: RawLink;
  readonly addresses: PlainAddresses;
  /** The host's MAC address on that link. */
  readonly hostMac: MacAddress;
  /** The host's addresses on that link. */
  readonly gateways: PlainAddresses;
}

/** A packet that should be blocked, identified by a label in its payload. */
export interface Attack {
  readonly from: Station;
  readonly frame: Buffer;
}

/** Builds a frame addressed to the host's MAC, for local delivery or forwarding. */
export function attack(from: Station, route: IpHeader, message: IpPayload): Attack {
  return { from, frame: frame({ from: from.link.mac, to: from.hostMac }, packet(route, message)) };
}

/** Returns builders for the labeled UDP, TCP and ICMP messages that each attack tries. */
export function everyMessage(
  family: FamilyName,
  port: number,
): Readonly<Record<string, (label: string) => IpPayload>> {
  return {
    udp: (label) => udp(5353, port, labeled(label)),
    "tcp syn": (label) => tcp(5353, port, ["syn"], labeled(label)),
    "tcp ack": (label) => tcp(5353, port, ["ack"], labeled(label)),
    ping: (label) => echoRequest(family === "ipv4" ? 4 : 6, labeled(label)),
  };
}

/** An attack's destination addresses and UDP/TCP port. */
export type Target = readonly [addresses: PlainAddresses, port: number];

/** Builds UDP, TCP and ICMP attack packets for each target and each (possibly spoofed) source. */
export function attempts(
  who: string,
  from: Station,
  targets: Readonly<Record<string, Target>>,
  sources: Readonly<Record<string, PlainAddresses>> = { itself: from.addresses },
): readonly Attack[] {
  return families.flatMap((family) =>
    Object.entries(sources).flatMap(([name, source]) =>
      Object.entries(targets).flatMap(([to, [target, port]]) =>
        Object.entries(everyMessage(family, port)).map(([how, message]) =>
          attack(
            from,
            { source: source[family], target: target[family] },
            message(`${how} of ${who} as ${name} to ${to} over ${family}`),
          ),
        ),
      ),
    ),
  );
}

/** Wraps a label in markers so that it can be found in any captured packet or fragment. */
export function labeled(label: string): string {
  return `<<${label}>>`;
}

/** Extracts the labels from captured packets. */
export function labelsIn(datagrams: readonly Buffer[]): readonly string[] {
  return datagrams.flatMap((datagram) =>
    [...datagram.toString("latin1").matchAll(/<<([^<>]*)>>/g)].map(([, label = ""]) => label),
  );
}
