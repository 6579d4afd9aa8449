import type { Timers } from "../../../src/cluster/gossip/index.ts";
import type { Clock } from "../../../src/core/index.ts";
import type { Kernel } from "../../../src/linux/kernel/index.ts";

/** The wall-clock start of virtual time, in ms since the Unix epoch. */
export const startTime = 1_800_000_000_000;

/**
 * The lifetime of a simulated daemon process. Once it is killed, its timers never fire and its external calls
 * never return, so it stops without cleanup, as with SIGKILL.
 */
export class DaemonLife {
  readonly timers: Timers;
  readonly clock: Clock;
  readonly #cleanups: (() => unknown)[] = [];
  #isDead = false;
  /** If positive, the daemon only gets the CPU once in this many ms, as under a cgroup quota. */
  throttleMs = 0;
  /** Timers that are due and waiting for the CPU, oldest first. */
  readonly #runnable: (() => void)[] = [];

  /** `clockOffset` returns how far the wall clock is ahead, in ms. */
  constructor(time: Timers, clockOffset = () => 0) {
    this.timers = {
      monotonic: () => time.monotonic(),
      after: (ms, task) => {
        let isCanceled = false;
        const cancel = time.after(ms, () => this.#schedule(time, () => this.#isDead || isCanceled || task()));
        return () => {
          isCanceled = true;
          cancel();
        };
      },
    };
    this.clock = {
      now: () => startTime + Math.floor(time.monotonic()) + clockOffset(),
      monotonic: () => time.monotonic(),
      sleep: (ms, signal) => this.ifAlive(() => this.#sleep(ms, signal)),
    };
  }

  get isDead(): boolean {
    return this.#isDead;
  }

  /** Runs `work` if the daemon is alive. Otherwise the promise never settles. */
  ifAlive<T>(work: () => Promise<T>): Promise<T> {
    return this.#isDead ? new Promise(() => {}) : work();
  }

  /** Wraps a kernel so that calls hang once the daemon is dead. */
  fence(kernel: Kernel): Kernel {
    return {
      read: (query) => this.ifAlive(() => kernel.read(query)),
      apply: (operations) => this.ifAlive(() => kernel.apply(operations)),
      run: (effects) => this.ifAlive(() => kernel.run(effects)),
      close: () => kernel.close(),
    };
  }

  /** Calls `release` when the daemon dies, to simulate the kernel freeing process resources. */
  onExit(release: () => unknown): void {
    this.#cleanups.push(release);
  }

  /** Kills the daemon. */
  async end(): Promise<void> {
    this.#isDead = true;
    await Promise.all(this.#cleanups.splice(0).map((release) => release()));
  }

  /** Runs `task` when the daemon next gets the CPU. Keeps tasks in order, since some deliver stream data. */
  #schedule(time: Timers, task: () => void): void {
    const runOldest = () => this.#runnable.shift()?.();
    this.#runnable.push(task);
    if (this.throttleMs === 0) runOldest();
    else time.after(this.throttleMs - (time.monotonic() % this.throttleMs), runOldest);
  }

  #sleep(ms: number, signal: AbortSignal | undefined): Promise<void> {
    return new Promise((resolve, reject) => {
      signal?.throwIfAborted();
      const abort = () => {
        cancel();
        if (!this.#isDead) reject(signal?.reason);
      };
      const cancel = this.timers.after(ms, () => {
        signal?.removeEventListener("abort", abort);
        resolve();
      });
      signal?.addEventListener("abort", abort, { once: true });
    });
  }
}
