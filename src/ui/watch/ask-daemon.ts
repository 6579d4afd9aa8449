import { setMaxListeners } from "node:events";
import { type ClientOptions, WeftClient } from "../../api/client/index.ts";
import { type Clock, type Random, WeftError, within } from "../../core/index.ts";

/** What the map needs of the command that shows it. */
export interface UiParts {
  /** Says how to reach the daemon. It is asked for each request, because a lab's socket moves when its node restarts. */
  readonly daemon: () => ClientOptions;
  readonly clock: Clock;
  readonly random: Random;
}

/** Sends requests, and ends them when `signal` fires. Throws as the client does, and RESPONSE_LOST after `withinMs`. */
export async function askDaemon<T extends object>(
  { daemon, clock }: UiParts,
  { withinMs, signal }: { readonly withinMs: number; readonly signal: AbortSignal },
  ask: (client: WeftClient) => Promise<T>,
): Promise<T> {
  signal.throwIfAborted();
  const done = new AbortController();
  setMaxListeners(0, done.signal); // each concurrent request listens
  const end = () => done.abort();
  signal.addEventListener("abort", end);
  try {
    const answer = await within(clock, withinMs, ask(new WeftClient({ ...daemon(), signal: done.signal })));
    if (answer !== undefined) return answer;
    throw new WeftError("RESPONSE_LOST", `the daemon has not answered for ${withinMs / 1000} s: see its log`);
  } finally {
    signal.removeEventListener("abort", end);
    end();
  }
}
