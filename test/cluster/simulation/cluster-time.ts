import { webcrypto } from "node:crypto";
import { setImmediate as promiseCallbacks } from "node:timers/promises";
import { createSigningRequest } from "../../../src/cluster/certificates/index.ts";
import { VirtualTime } from "../gossip/simulation/virtual-time.ts";

/** Deferred WebCrypto results, oldest first. Each function awaits its result and delivers it. */
const deferred: (() => Promise<void>)[] = [];
/** Number of {@link ClusterTime.run} calls in progress. Results are only deferred during a run. */
let runs = 0;

/**
 * Virtual time that pauses while the thread pool generates keys and signatures, and delivers the results in
 * call order. This keeps seeded runs deterministic regardless of machine load.
 */
export class ClusterTime extends VirtualTime {
  #offset = 0;

  override monotonic(): number {
    return super.monotonic() + this.#offset;
  }

  /** Advances the clock without firing timers, so that a test can skip a long period cheaply. */
  leap(ms: number): void {
    this.#offset += ms;
  }

  override async run(ms: number): Promise<void> {
    const until = super.monotonic() + ms;
    runs++;
    try {
      do {
        await promiseCallbacks();
        for (let next = deferred.shift(); next !== undefined; next = deferred.shift()) {
          await next();
          await promiseCallbacks();
        }
      } while (this.runNext(until));
    } finally {
      runs--;
    }
  }
}

function defer(result: Promise<unknown>): Promise<unknown> {
  const settled = Promise.allSettled([result]);
  return new Promise((resolve) => {
    deferred.push(() => settled.then(() => resolve(result)));
  });
}

// The certificate library uses the global WebCrypto, so it has to be patched instead of injected.
const { subtle } = webcrypto;
for (const name of ["generateKey", "importKey", "exportKey", "sign", "verify", "digest"] as const) {
  const real = subtle[name];
  const value = (...args: unknown[]) => {
    const result: Promise<unknown> = Reflect.apply(real, subtle, args);
    return runs === 0 ? result : defer(result);
  };
  Object.defineProperty(subtle, name, { value });
}
await createSigningRequest(); // preload the library, which takes real time
