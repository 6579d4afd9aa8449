// Ports and addresses, as rules give them.

import {
  addressFromBigInt,
  addressToBigInt,
  bitsOf,
  type Family,
  familyOf,
  type IpAddress,
  type Prefix,
  type PrefixRange,
  parseAddress,
  parsePrefix,
  prefixOf,
} from "../core/index.ts";

/** The protocols that have ports. */
export const portProtocols = ["tcp", "udp", "sctp"] as const;

/** The ports `from` to `to`, both included. */
export interface PortRange {
  readonly protocol: (typeof portProtocols)[number];
  readonly from: number;
  readonly to: number;
}

/** Reads `5432`, `53/udp` or `9100-9110/tcp`. Throws RangeError. */
export function parsePorts(value: string | number): PortRange {
  const [, first, last = first, name = "tcp"] =
    /^(\d{1,5})(?:-(\d{1,5}))?(?:\/(\w+))?$/.exec(String(value)) ?? [];
  const [from, to] = [Number(first), Number(last)];
  const protocol = portProtocols.find((one) => one === name.toLowerCase());
  if (protocol !== undefined && from >= 1 && from <= to && to <= 65_535) return { protocol, from, to };
  throw new RangeError(
    `${JSON.stringify(value)} should be a port from 1 to 65535 or a rising range, such as 80, 53/udp or 9100-9110/tcp`,
  );
}

/** Returns a range as a policy's file has it. */
export function portsText({ protocol, from, to }: PortRange): string {
  return `${from}${to === from ? "" : `-${to}`}${protocol === "tcp" ? "" : `/${protocol}`}`;
}

/** Reads a subnet, or one address. Throws INVALID_PREFIX and INVALID_ADDRESS. */
export function parseBlock(text: string): Prefix {
  return text.includes("/") ? parsePrefix(text) : prefixOf(parseAddress(text), bitsOf(familyOf(text)));
}

/** Returns what is left of `ranges` without `holes`. */
export function without(
  ranges: readonly PrefixRange[],
  holes: readonly PrefixRange[],
): readonly PrefixRange[] {
  const cut = (range: PrefixRange, { family, first, last }: PrefixRange) =>
    family !== range.family || last < range.first || first > range.last
      ? [range]
      : [
          { ...range, last: first - 1n },
          { ...range, first: last + 1n },
        ].filter((part) => part.first <= part.last);
  return holes.reduce((left, hole) => left.flatMap((range) => cut(range, hole)), ranges);
}

/** Returns ranges that have the same addresses, and of which no two overlap. The kernel refuses ranges that do. */
export function merged(ranges: readonly PrefixRange[]): readonly PrefixRange[] {
  const result: PrefixRange[] = [];
  for (const range of ranges.toSorted((a, b) => a.family - b.family || Number(a.first - b.first))) {
    const before = result.at(-1);
    if (before?.family !== range.family || before.last < range.first) result.push(range);
    else if (range.last > before.last) result[result.length - 1] = { ...before, last: range.last };
  }
  return result;
}

/** An address as a number. */
export interface Point {
  readonly family: Family;
  readonly value: bigint;
}

/** Returns an address in the form in which ranges have their ends. */
export function pointOf(address: IpAddress): Point {
  return { family: familyOf(address), value: addressToBigInt(address) };
}

/** Whether one of the ranges has the address. */
export function isWithin(ranges: readonly PrefixRange[], { family, value }: Point): boolean {
  return ranges.some((range) => range.family === family && range.first <= value && value <= range.last);
}

/** Returns a range as a part of an element's key. */
export function keyPartOf({ family, first, last }: PrefixRange) {
  return { from: addressFromBigInt(family, first), to: addressFromBigInt(family, last) };
}
