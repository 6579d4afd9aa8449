import { quantile } from "../measure.ts";

/** The configurations to compare, in column order. */
export const contestants = ["weft", "dockerd", "podman"] as const;

export type Contestant = (typeof contestants)[number];

/** Results for one workload across all implementations, from the same run. */
export interface ComparisonRow {
  readonly work: string;
  readonly unit: "ms" | "MB";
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
      runs: each((list) => list.length),
      median: each((list) => quantile(list, 0.5)),
    };
  }
}

/** Returns weft's speedup relative to `over`, or undefined if either wasn't measured. */
export function advantage({ median }: ComparisonRow, over: Contestant): number | undefined {
  const [ours, theirs] = [median.weft, median[over]];
  if (ours === undefined || theirs === undefined) return undefined;
  return theirs / ours;
}
