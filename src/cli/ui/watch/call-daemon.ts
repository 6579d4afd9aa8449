import { setMaxListeners } from "node:events";
import { type ClientOptions, WeftClient } from "../../../api/client/index.ts";
import { abortOnDispose, type Clock, type Random, WeftError, within } from "../../../core/index.ts";

/** Dependencies that the CLI provides to the web UI. */
export interface UiDeps {
  /** Returns the daemon's address. Called per request, since a lab node's socket moves on restart. */
  readonly daemon: () => ClientOptions;
  readonly clock: Clock;
  readonly random: Random;
}

/** Runs API calls that abort when `signal` fires. Throws client errors, or RESPONSE_LOST on timeout. */
export async function callDaemon<T extends object>(
  { daemon, clock }: UiDeps,
  { timeoutMs, signal }: { readonly timeoutMs: number; readonly signal: AbortSignal },
  call: (client: WeftClient) => Promise<T>,
): Promise<T> {
  signal.throwIfAborted();
  using done = abortOnDispose(signal);
  setMaxListeners(0, done.signal); // one listener per request
  const result = await within(clock, timeoutMs, call(new WeftClient({ ...daemon(), signal: done.signal })));
  if (result !== undefined) return result;
  throw new WeftError(
    "RESPONSE_LOST",
    `the daemon did not respond within ${timeoutMs / 1000}s. Check the daemon logs`,
  );
}
