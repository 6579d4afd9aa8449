import { setMaxListeners } from "node:events";
import { type ClientOptions, WeftClient } from "../../api/client/index.ts";
import { type Clock, type Random, WeftError, within } from "../../core/index.ts";

/** Dependencies that the CLI provides to the web UI. */
export interface UiParts {
  /** Returns the daemon's address. Called per request, since a lab node's socket moves on restart. */
  readonly daemon: () => ClientOptions;
  readonly clock: Clock;
  readonly random: Random;
}

/** Runs API calls that abort when `signal` fires. Throws client errors, or RESPONSE_LOST on timeout. */
export async function askDaemon<T extends object>(
  { daemon, clock }: UiParts,
  { withinMs, signal }: { readonly withinMs: number; readonly signal: AbortSignal },
  ask: (client: WeftClient) => Promise<T>,
): Promise<T> {
  signal.throwIfAborted();
  const done = new AbortController();
  setMaxListeners(0, done.signal); // one listener per request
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
