import { type Clock, readOrEmpty } from "../../core/index.ts";

/** A daemon that is busy for more than this share of a window is overloaded. Brief stalls don't count. */
const maxBusyShare = 0.75;
const minWindowMs = 1000;

/** Returns the total time that the main thread has run or waited for a CPU (Linux's sched-stats.rst). */
function mainThreadBusyMs(): number {
  const [runNs = 0, waitNs = 0] = readOrEmpty("/proc/self/schedstat").split(" ").map(Number);
  return (runNs + waitNs) / 1e6;
}

/** Returns a check for whether the daemon is short of CPU. It samples when called, so it needs no timer. */
export function watchOverload(clock: Clock, busyMs = mainThreadBusyMs): () => boolean {
  let last = { at: clock.monotonic(), busy: busyMs(), isOverloaded: false };
  return () => {
    const at = clock.monotonic();
    if (at - last.at < minWindowMs) return last.isOverloaded;
    const busy = busyMs();
    last = { at, busy, isOverloaded: (busy - last.busy) / (at - last.at) > maxBusyShare };
    return last.isOverloaded;
  };
}
