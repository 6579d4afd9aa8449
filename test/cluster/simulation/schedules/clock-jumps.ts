import { startTime } from "../daemon-life.ts";

const minute = 60_000;
const day = 24 * 60 * minute;

/**
 * How far a host's clock can be ahead, in ms. The offsets must be further apart than a schedule is long; see
 * {@link trueTime}.
 */
export const clockOffsets: readonly number[] = [
  -startTime,
  -100 * day,
  -29 * minute,
  0,
  29 * minute,
  100 * day,
  10_000 * day,
];

/** Removes the clock offset from a timestamp that any host wrote, so that invariants can compare it. */
export function trueTime(timestamp: number): number {
  return Math.min(...clockOffsets.map((offset) => timestamp - offset).filter((time) => time >= startTime));
}
