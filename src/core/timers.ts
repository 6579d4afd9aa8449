export interface Timer {
  /** Restarts the timer with its full duration. */
  refresh(): void;
  stop(): void;
}

/** Starts a one-shot timer that calls `fire` after `ms`. Tests inject a fake. */
export type StartTimer = (ms: number, fire: () => void) => Timer;

/** A timer backed by setTimeout. `refresh` doesn't allocate. */
export const systemTimer: StartTimer = (ms, fire) => {
  const timer = setTimeout(fire, ms);
  return { refresh: () => timer.refresh(), stop: () => clearTimeout(timer) };
};
