/** Average response times up to this are normal, in ms. */
const normalMs = 300;
const maxFactor = 8;

/** Scales timeouts to recent response times, so that an overloaded etcd is not mistaken for a failed one. */
export class Slowness {
  #averageMs = 0;

  /** The multiplier for timeouts: 1 at normal speed. It is a power of two, so that it rarely changes. */
  get factor(): number {
    return Math.min(maxFactor, 2 ** Math.ceil(Math.log2(Math.max(1, this.#averageMs / normalMs))));
  }

  /** Records the duration of a successful request. Failures don't count, since they may mean an outage. */
  observe(elapsedMs: number): void {
    this.#averageMs += (elapsedMs - this.#averageMs) / 4;
  }
}
