import { cacheVerdicts } from "../../policy-rules/index.ts";
import type { CnmContext } from "../context/context.ts";

/** How long the cache stays off after a change. Turning it on scans conntrack, and changes come in bursts. */
const delayMs = 1000;

/**
 * Turns on the policy verdict cache, and again after every change that invalidates it. Returns a function that
 * stops doing so. Failures are emitted as events and leave the cache off, which only costs speed.
 */
export function maintainVerdictCache(context: CnmContext): () => void {
  const { clock, events, operations, reconciler, tables } = context;
  const stopped = new AbortController();
  let isScheduled = false;
  let count = 0;

  const enable = async () => {
    await clock.sleep(delayMs, stopped.signal);
    isScheduled = false;
    await operations.run(() => reconciler.runEffects([cacheVerdicts(count++)]));
  };
  const schedule = () => {
    if (isScheduled || stopped.signal.aborted || tables.policies.size === 0) return;
    isScheduled = true;
    context.locks.run("verdict cache", enable).catch((error: unknown) => {
      if (!stopped.signal.aborted) events.emit({ event: "effect-failed", what: "cache-verdicts", error });
    });
  };

  reconciler.events.subscribe(({ event }) => {
    if (event === "verdicts-invalidated") schedule();
  });
  schedule();
  return () => stopped.abort();
}
