import { maxPort } from "./port-binding.ts";
import type { PortRange } from "./port-records.ts";

/** The host ports that weft may choose if a user names none. */
export interface EphemeralSettings {
  readonly range: PortRange;
  /** Ports in the range that must not be chosen. */
  readonly reserved: readonly PortRange[];
}

/**
 * The range if the kernel's setting cannot be read: the dynamic ports (RFC 6335 §6) without 49152. Docker uses the same
 * (moby: daemon/libnetwork/portallocator/portallocator_unix.go, defaultPortRangeStart).
 */
export const fallbackRange: PortRange = { first: 49_153, last: maxPort };

/**
 * Reads the host's settings: the range `net/ipv4/ip_local_port_range`, which also applies to IPv6, without the ports in
 * `net/ipv4/ip_local_reserved_ports`. `sysctl` returns the text of a setting, or undefined if it does not exist.
 */
export function ephemeralSettings(sysctl: (key: string) => string | undefined): EphemeralSettings {
  return {
    range: parseLocalPortRange(sysctl("net/ipv4/ip_local_port_range") ?? ""),
    reserved: parseReservedPorts(sysctl("net/ipv4/ip_local_reserved_ports") ?? ""),
  };
}

/** Parses a range such as `32768\t60999`. Returns {@link fallbackRange} for invalid text. */
export function parseLocalPortRange(text: string): PortRange {
  const [, first, last] = /^\s*(\d+)\s+(\d+)\s*$/.exec(text) ?? [];
  return rangeOf(first, last) ?? fallbackRange;
}

/** Parses a list such as `8080,9000-9010`. Ignores invalid parts. */
export function parseReservedPorts(text: string): readonly PortRange[] {
  return text.split(",").flatMap((part) => {
    const [, first, last] = /^\s*(\d+)(?:-(\d+))?\s*$/.exec(part) ?? [];
    return rangeOf(first, last ?? first) ?? [];
  });
}

function rangeOf(first: string | undefined, last: string | undefined): PortRange | undefined {
  const range = { first: Number(first), last: Number(last) }; // NaN for undefined, which fails every comparison
  return range.first >= 1 && range.last >= range.first && range.last <= maxPort ? range : undefined;
}

/**
 * Yields every unreserved port of the range once. It starts after `previous` and continues at the start of the range,
 * so that a released port is not reused at once. If `previous` is not in the range, it starts at the beginning.
 */
export function* portsAfter(previous: number, { range, reserved }: EphemeralSettings): Generator<number> {
  const { first, last } = range;
  const start = previous >= first && previous < last ? previous + 1 : first;
  const isReserved = (port: number) => reserved.some((one) => one.first <= port && port <= one.last);
  for (let port = start; port <= last; port++) if (!isReserved(port)) yield port;
  for (let port = first; port < start; port++) if (!isReserved(port)) yield port;
}
