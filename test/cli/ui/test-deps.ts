import type { UiDeps } from "../../../src/cli/ui/watch/call-daemon.ts";
import { type Clock, systemRandom, unlessAborted } from "../../../src/core/index.ts";
import { type AllOperations, type Call, fakeService } from "../../api/fake-service.ts";
import { withServer } from "../../api/http-fixture.ts";
import { until } from "../../e2e/until.ts";

/**
 * A fake clock that lets a test wake short sleeps while leaving long ones pending. This shows whether an
 * update was triggered by an event or by periodic polling.
 */
class SelectiveClock implements Clock {
  #time = 0;
  readonly #sleepers = new Map<() => void, number>();
  readonly now = () => this.#time++;
  readonly monotonic = this.now;

  sleep(ms: number, signal: AbortSignal = new AbortController().signal): Promise<void> {
    return unlessAborted(signal, new Promise((resolve) => this.#sleepers.set(resolve, ms)));
  }

  /** Moves the time forward without ending any sleep, as if the process had been suspended. */
  skip(ms: number): void {
    this.#time += ms;
  }

  /** Whether a sleep of exactly `ms` is pending. */
  hasSleep(ms: number): boolean {
    return [...this.#sleepers.values()].includes(ms);
  }

  /**
   * Ends pending sleeps early until `isDone` returns true. A sleep of more than 2 s is ended only if its
   * duration is listed in `longer`.
   */
  until(what: string, isDone: () => boolean, ...longer: readonly number[]): Promise<void> {
    return until(what, () => {
      if (isDone()) return true;
      for (const [wake, ms] of this.#sleepers)
        if ((ms <= 2000 || longer.includes(ms)) && this.#sleepers.delete(wake)) wake();
      return false;
    });
  }
}

/** Test dependencies for `weft ui`, with a fake daemon on a real socket. */
export interface TestDeps extends UiDeps {
  readonly clock: SelectiveClock;
  readonly calls: readonly Call[];
}

/** Runs `work` against a fake daemon that implements `operations`. */
export function withDeps(
  operations: Partial<AllOperations>,
  work: (deps: TestDeps) => Promise<void>,
): Promise<void> {
  const { service, calls } = fakeService(operations);
  return withServer(service, ({ socketPath }) =>
    work({ daemon: () => ({ socketPath }), clock: new SelectiveClock(), random: systemRandom, calls }),
  );
}
