import { maxPort } from "../../core/index.ts";
import type { PortRange } from "./port-records.ts";

/** The host ports available for allocation when the user does not specify one. */
export interface EphemeralSettings {
  readonly range: PortRange;
  /** Ports in the range that must not be chosen. */
  readonly reserved: readonly PortRange[];
}

/**
 * Used if the sysctl is unreadable: the dynamic port range (RFC 6335 §6) minus 49152. This matches Docker
 * (moby: daemon/libnetwork/portallocator/portallocator_unix.go, defaultPortRangeStart).
 */
export const fallbackRange: PortRange = { first: 49_153, last: maxPort };

/**
 * Reads `net/ipv4/ip_local_port_range`, which also applies to IPv6, and the exclusions in
 * `net/ipv4/ip_local_reserved_ports`. The `sysctl` callback returns a key's value, or undefined if it does
 * not exist.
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
 * Yields each unreserved port once, starting after `previous` and wrapping around so that a released port is
 * not reused immediately. Starts at the beginning if `previous` is out of range.
 */
export function* portsAfter(previous: number, { range, reserved }: EphemeralSettings): Generator<number> {
  const { first, last } = range;
  const start = previous >= first && previous < last ? previous + 1 : first;
  const isReserved = (port: number) => reserved.some((one) => one.first <= port && port <= one.last);
  for (let port = start; port <= last; port++) if (!isReserved(port)) yield port;
  for (let port = first; port < start; port++) if (!isReserved(port)) yield port;
}
