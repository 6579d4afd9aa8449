import { type DnsLoad, type LoadFigures, load } from "./dnsperf.ts";
import type { DnsTarget } from "./peer.ts";
import { quantile } from "./quantile.ts";

/** Equivalent to `dnsperf -c 8 -q 200`. */
const full: DnsLoad = { clients: 8, outstanding: 200 };

/** Results for one server under full load, as medians across rounds. */
export interface PeerFigures {
  readonly name: string;
  readonly queriesPerSecond: number;
  /** Ratio of weft's QPS to this server's. Computed per round, because background load varies. */
  readonly weftTimes: number;
  readonly medianMs: number;
  readonly p99Ms: number;
  readonly lost: number;
  /** Queries per second in each round. */
  readonly rounds: readonly number[];
}

/** Load-tests the servers in rotation to even out background noise. `peers[0]` must be weft. */
export async function underFullLoad(
  peers: readonly DnsTarget[],
  rounds: number,
  seconds: number,
): Promise<readonly PeerFigures[]> {
  const found = new Map<DnsTarget, RoundFigures[]>(peers.map((peer) => [peer, []]));
  for (const peer of peers) await load(peer, full, 1); // warm-up
  for (let round = 0; round < rounds; round++)
    for (const [peer, figures] of found) figures.push(roundFigures(await load(peer, full, seconds)));
  const [ours = []] = found.values();
  return [...found].map(([{ name }, figures]) => summary(name, figures, ours));
}

interface RoundFigures {
  readonly queriesPerSecond: number;
  readonly medianMs: number;
  readonly p99Ms: number;
  readonly lost: number;
}

function roundFigures({ queriesPerSecond, latenciesMs, lost }: LoadFigures): RoundFigures {
  const [medianMs, p99Ms] = [quantile(latenciesMs, 0.5), quantile(latenciesMs, 0.99)];
  return { queriesPerSecond, medianMs, p99Ms, lost };
}

function summary(name: string, figures: readonly RoundFigures[], ours: readonly RoundFigures[]): PeerFigures {
  const times = figures.map((one, round) => (ours[round]?.queriesPerSecond ?? 0) / one.queriesPerSecond);
  const median = (of: (one: RoundFigures) => number) => quantile(figures.map(of), 0.5);
  return {
    name,
    queriesPerSecond: median((one) => one.queriesPerSecond),
    weftTimes: quantile(times, 0.5),
    medianMs: median((one) => one.medianMs),
    p99Ms: median((one) => one.p99Ms),
    lost: figures.reduce((sum, { lost }) => sum + lost, 0),
    rounds: figures.map((one) => Math.round(one.queriesPerSecond)),
  };
}
