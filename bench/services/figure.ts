import { medianRatio, quantile } from "../measure.ts";

/** One benchmark result. `beside` is the median of the baseline, if one was measured. */
export interface ServiceFigure {
  readonly work: string;
  readonly unit: "s" | "ms" | "µs" | "MB" | "%";
  readonly median: number;
  readonly beside?: number;
  /** Median ratio to the baseline, computed per round because machine load varies between rounds. */
  readonly ratio?: number;
}

/** Summarizes samples, optionally against baseline samples from the same rounds. */
export function figureOf(
  work: string,
  unit: ServiceFigure["unit"],
  samples: readonly number[],
  peer?: readonly number[],
): ServiceFigure {
  const figure = { work, unit, median: quantile(samples, 0.5) };
  if (peer === undefined) return figure;
  return { ...figure, beside: quantile(peer, 0.5), ratio: medianRatio(samples, peer) };
}

/** Measures two subjects in each round, alternating which goes first. Returns each one's samples. */
export async function interleave<Peer, Sample>(
  rounds: number,
  peers: readonly [Peer, Peer],
  measure: (peer: Peer) => Sample | Promise<Sample>,
): Promise<readonly [readonly Sample[], readonly Sample[]]> {
  const samples: [Sample[], Sample[]] = [[], []];
  for (let round = 0; round < rounds; round++)
    for (const who of round % 2 === 0 ? ([0, 1] as const) : ([1, 0] as const))
      samples[who].push(await measure(peers[who]));
  return samples;
}

export function servicesTable(figures: readonly ServiceFigure[]): readonly string[] {
  if (figures.length === 0) return [];
  const line = (work: string, ...cells: readonly string[]) =>
    work.padEnd(66) + cells.map((cell) => cell.padStart(11)).join("");
  const text = (value: number | undefined) => value?.toFixed(value < 100 ? 2 : 0) ?? "";
  return [
    line("services", "", "median", "baseline", "ratio"),
    ...figures.map(({ work, unit, median, beside, ratio }) =>
      line(work, unit, ...[median, beside, ratio].map(text)),
    ),
  ];
}
