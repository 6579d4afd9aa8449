/** Parameters of a simulation. */
export interface SimulationInit {
  readonly nodes: number;
  /** Share of packets that are lost, 0 to 1. */
  readonly loss: number;
  readonly seed: number;
  /** Duration in virtual seconds. At least 40, so that the nodes can detect a death. */
  readonly seconds: number;
  /** Range of the random delay of each packet, in ms. */
  readonly delay: readonly [least: number, most: number];
  /** Share of packets that arrive twice, 0 to 1. */
  readonly duplication: number;
  readonly profile: "lan" | "wan" | "local";
  /** Encrypts with AES-GCM. This costs real time, but no virtual time. */
  readonly encrypt: boolean;
}

/** Shares of the cluster for which {@link Figures} has times. */
export const shares = [0.5, 0.9, 0.99, 1] as const;

/** Results of a simulation. Times are in virtual ms. */
export interface Figures {
  readonly init: SimulationInit;
  /** Number of updates, and of those that reached all nodes before the next update. */
  readonly updates: number;
  readonly complete: number;
  /** Median time until each of the {@link shares} knew an update. Undefined if most updates did not reach it. */
  readonly convergence: readonly (number | undefined)[];
  /** Mean share of the nodes that knew an update after each multiple of {@link curveStep}. */
  readonly curve: readonly number[];
  /** Bytes that each node sent per second by UDP and TCP, before the death of a node. */
  readonly bytesPerNodeSecond: number;
  readonly packetsPerNodeSecond: number;
  /** Number of failed probes of living nodes. */
  readonly falseSuspicions: number;
  /** Number of reports to delegates that a living node died. */
  readonly falseDeaths: number;
  /** Time from a node's death until the first, half and all of the other nodes knew. Undefined if the run ended before. */
  readonly detection: {
    readonly first: number | undefined;
    readonly half: number | undefined;
    readonly all: number | undefined;
  };
  /** Real duration of the simulation. */
  readonly realSeconds: number;
}

/** Time between two points of {@link Figures.curve}, in ms. */
export const curveStep = 50;

/** Returns the median, the lower one for an even number of values. Undefined without values. */
export function median(values: readonly number[]): number | undefined {
  return [...values].sort((a, b) => a - b)[Math.floor((values.length - 1) / 2)];
}
