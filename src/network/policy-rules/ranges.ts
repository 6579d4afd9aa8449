import {
  addressFromBigInt,
  addressToBigInt,
  type Family,
  familyOf,
  type IpAddress,
  type PrefixRange,
} from "../../core/index.ts";

/** The protocols that have ports. */
export const portProtocols = ["tcp", "udp", "sctp"] as const;

/** An inclusive port range. */
export interface PortRange {
  readonly protocol: (typeof portProtocols)[number];
  readonly from: number;
  readonly to: number;
}

/** Parses `5432`, `53/udp` or `9100-9110/tcp`. Throws RangeError. */
export function parsePorts(value: string | number): PortRange {
  const [, first, last = first, name = "tcp"] =
    /^(\d{1,5})(?:-(\d{1,5}))?(?:\/(\w+))?$/.exec(String(value)) ?? [];
  const [from, to] = [Number(first), Number(last)];
  const protocol = portProtocols.find((one) => one === name.toLowerCase());
  if (protocol !== undefined && from >= 1 && from <= to && to <= 65_535) return { protocol, from, to };
  throw new RangeError(
    `${JSON.stringify(value)} must be a port (1-65535) or an ascending port range, such as 80, 53/udp or 9100-9110/tcp`,
  );
}

/** Formats a port range in policy file syntax. */
export function portsText({ protocol, from, to }: PortRange): string {
  return `${from}${to === from ? "" : `-${to}`}${protocol === "tcp" ? "" : `/${protocol}`}`;
}

/** Subtracts `holes` from `ranges`. */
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

/** Merges overlapping ranges, which the kernel would reject. */
export function merged(ranges: readonly PrefixRange[]): readonly PrefixRange[] {
  const result: PrefixRange[] = [];
  for (const range of ranges.toSorted((a, b) => a.family - b.family || Number(a.first - b.first))) {
    const before = result.at(-1);
    if (before?.family !== range.family || before.last < range.first) result.push(range);
    else if (range.last > before.last) result[result.length - 1] = { ...before, last: range.last };
  }
  return result;
}

export interface NumericAddress {
  readonly family: Family;
  readonly value: bigint;
}

/** Converts an address to numeric form for comparison with range bounds. */
export function toNumericAddress(address: IpAddress): NumericAddress {
  return { family: familyOf(address), value: addressToBigInt(address) };
}

export function isWithin(ranges: readonly PrefixRange[], { family, value }: NumericAddress): boolean {
  return ranges.some((range) => range.family === family && range.first <= value && value <= range.last);
}

/** Converts a range to an interval for use in an nftables element key. */
export function keyPartOf({ family, first, last }: PrefixRange) {
  return { from: addressFromBigInt(family, first), to: addressFromBigInt(family, last) };
}
