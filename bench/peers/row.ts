import { quantile } from "../measure.ts";

/** The configurations to compare, in column order. "kernel" and "bare NAT" are manual baselines. */
export const contestants = ["weft", "no -o lan", "dockerd", "podman", "kernel", "bare NAT"] as const;

export type Contestant = (typeof contestants)[number];

/** Results for one workload across all implementations, from the same run. */
export interface ComparisonRow {
  readonly work: string;
  readonly unit: "ms" | "µs" | "MB" | "Gbit/s" | "per second";
  /** Lower is better for times and sizes, higher for rates. */
  readonly better: "less" | "more";
  readonly runs: Partial<Readonly<Record<Contestant, number>>>;
  readonly median: Partial<Readonly<Record<Contestant, number>>>;
}

/** Collects the samples for one table row. */
export class Samples {
  readonly #work: string;
  readonly #unit: ComparisonRow["unit"];
  readonly #samples = new Map<Contestant, number[]>();

  constructor(work: string, unit: ComparisonRow["unit"]) {
    this.#work = work;
    this.#unit = unit;
  }

  add(who: Contestant, sample: number): void {
    const list = this.#samples.get(who) ?? [];
    list.push(sample);
    this.#samples.set(who, list);
  }

  row(): ComparisonRow {
    const each = <T>(of: (list: readonly number[]) => T) =>
      Object.fromEntries([...this.#samples].map(([who, list]) => [who, of(list)]));
    return {
      work: this.#work,
      unit: this.#unit,
      better: ["ms", "µs", "MB"].includes(this.#unit) ? "less" : "more",
      runs: each((list) => list.length),
      median: each((list) => quantile(list, 0.5)),
    };
  }
}

/** Returns weft's speedup relative to `over`, or undefined if either wasn't measured. */
export function advantage({ better, median }: ComparisonRow, over: Contestant): number | undefined {
  const [ours, theirs] = [median.weft, median[over]];
  if (ours === undefined || theirs === undefined) return undefined;
  return better === "less" ? theirs / ours : ours / theirs;
}
