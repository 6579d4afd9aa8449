/** Returns the given quantile (0 to 1; 0.5 is the median). Throws RangeError if `values` is empty. */
export function quantile(values: Iterable<number>, fraction: number): number {
  const sorted = Float64Array.from(values).sort();
  const found = sorted[Math.min(sorted.length - 1, Math.floor(sorted.length * fraction))];
  if (found === undefined) throw new RangeError("no values");
  return found;
}
