import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";

export interface Timing {
  readonly runs: number;
  readonly medianMs: number;
  readonly p95Ms: number;
}

/** Times `runs` calls of `work`, after `warmUp` untimed calls. */
export async function timed(runs: number, work: (run: number) => unknown, warmUp = 20): Promise<Timing> {
  const samples: number[] = [];
  for (let run = 0; run < warmUp + runs; run++) {
    const start = performance.now();
    await work(run);
    if (run >= warmUp) samples.push(performance.now() - start);
  }
  return timingOf(samples);
}

/** Returns the median and p95 of samples in ms. Throws RangeError if there are no samples. */
export function timingOf(samples: readonly number[]): Timing {
  return { runs: samples.length, medianMs: quantile(samples, 0.5), p95Ms: quantile(samples, 0.95) };
}

/** Returns the given quantile (0 to 1). Throws RangeError if there are no samples. */
export function quantile(samples: readonly number[], fraction: number): number {
  const sorted = [...samples].sort((a, b) => a - b);
  const found = sorted[Math.min(sorted.length - 1, Math.floor(sorted.length * fraction))];
  if (found === undefined) throw new RangeError("no samples");
  return found;
}

/** Divides samples from the same round and returns the median, which cancels out changes in machine load. */
export function medianRatio(dividends: readonly number[], divisors: readonly number[]): number {
  const ratios = dividends.map((sample, round) => sample / (divisors[round] ?? Number.NaN));
  return quantile(ratios, 0.5);
}

/** Returns the size of the live heap and array buffers in bytes. */
export function memoryInUse(): number {
  for (let i = 0; i < 3; i++) collectGarbage();
  const { heapUsed, arrayBuffers } = process.memoryUsage();
  return heapUsed + arrayBuffers;
}

setFlagsFromString("--expose-gc");
const collectGarbage: () => void = runInNewContext("gc");
