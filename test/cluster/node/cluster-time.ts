import { webcrypto } from "node:crypto";
import { setImmediate as promiseCallbacks } from "node:timers/promises";
import { createSigningRequest } from "../../../src/cluster/identity/index.ts";
import { VirtualTime } from "../../gossip/networkdb/virtual-time.ts";

/** The results of other threads that are held back, the oldest first. Each function waits for its result and hands it over. */
const held: (() => Promise<void>)[] = [];
/** How many calls of {@link ClusterTime.run} are under way. Without one, nobody would hand a result over. */
let runs = 0;

/**
 * Virtual time that stands still while other threads make keys and signatures, and that takes their results in the order of the
 * calls. Otherwise the load of the machine would decide what a seed does.
 */
export class ClusterTime extends VirtualTime {
  #leapt = 0;

  override monotonic(): number {
    return super.monotonic() + this.#leapt;
  }

  /** Sets all clocks forward, and leaves the timers as they are. Everything gets older, without the work of the periodic loops. */
  leap(ms: number): void {
    this.#leapt += ms;
  }

  override async run(ms: number): Promise<void> {
    const until = super.monotonic() + ms;
    runs++;
    try {
      do {
        await promiseCallbacks();
        for (let next = held.shift(); next !== undefined; next = held.shift()) {
          await next();
          await promiseCallbacks();
        }
      } while (this.runNext(until));
    } finally {
      runs--;
    }
  }
}

function holdBack(result: Promise<unknown>): Promise<unknown> {
  const settled = Promise.allSettled([result]);
  return new Promise((resolve) => {
    held.push(() => settled.then(() => resolve(result)));
  });
}

// The library of certificates calls the process's own WebCrypto, so a test cannot hand in another one.
const { subtle } = webcrypto;
for (const name of ["generateKey", "importKey", "exportKey", "sign", "verify", "digest"] as const) {
  const real = subtle[name];
  const value = (...args: unknown[]) => {
    const result: Promise<unknown> = Reflect.apply(real, subtle, args);
    return runs === 0 ? result : holdBack(result);
  };
  Object.defineProperty(subtle, name, { value });
}
await createSigningRequest(); // the first call loads the library, which takes real time
