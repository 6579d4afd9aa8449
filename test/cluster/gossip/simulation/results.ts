export interface SimulationInit {
  readonly nodes: number;
  /** Packet loss rate, from 0 to 1. */
  readonly loss: number;
  readonly seed: number;
  /** Duration in virtual seconds. At least 40, to leave time for failure detection. */
  readonly seconds: number;
  /** Range of the random per-packet delay, in ms. */
  readonly delay: readonly [least: number, most: number];
  /** Packet duplication rate, from 0 to 1. */
  readonly duplication: number;
  readonly profile: "lan" | "wan" | "local";
  /** Whether to encrypt with AES-GCM. This slows the run but doesn't affect simulated timings. */
  readonly encrypt: boolean;
}

/** Fractions of the cluster for which {@link SimulationResult} reports convergence times. */
export const fractions = [0.5, 0.9, 0.99, 1] as const;

/** Results of a simulation. Times are in virtual ms. */
export interface SimulationResult {
  readonly init: SimulationInit;
  /** Number of updates published. `complete` counts those that reached every node in time. */
  readonly updates: number;
  readonly complete: number;
  /**
   * Median time for an update to reach each of the {@link fractions} of the cluster. Undefined if most
   * updates never got that far.
   */
  readonly convergence: readonly (number | undefined)[];
  /** Mean fraction of nodes that have received an update, sampled every {@link curveStep} ms. */
  readonly curve: readonly number[];
  /** UDP and TCP bytes sent per node per second, measured before the simulated node failure. */
  readonly bytesPerNodeSecond: number;
  readonly packetsPerNodeSecond: number;
  /** Number of failed probes of healthy nodes. */
  readonly falseSuspicions: number;
  /** Number of times that any node wrongly declared a healthy peer dead. */
  readonly falseDeaths: number;
  /** Time until one, half and all peers detected the killed node. Undefined if the run ended first. */
  readonly detection: {
    readonly first: number | undefined;
    readonly half: number | undefined;
    readonly all: number | undefined;
  };
  /** Wall-clock duration of the simulation. */
  readonly realSeconds: number;
}

/** Sampling interval of {@link SimulationResult.curve}, in ms. */
export const curveStep = 50;

/** Returns the median (the lower middle value for an even count), or undefined if empty. */
export function median(values: readonly number[]): number | undefined {
  return [...values].sort((a, b) => a - b)[Math.floor((values.length - 1) / 2)];
}
