import { type Clock, messageOf } from "../../core/index.ts";

/** The part of a pino logger that a node uses. */
export type NodeLog = Readonly<
  Record<
    "debug" | "info" | "warn" | "error",
    (fields: Readonly<Record<string, unknown>>, message: string) => void
  >
>;

/** The last error of each piece of work that a node tries again and again. The work on a network has the network's id as its name. */
export class Problems extends Map<string, unknown> {
  readonly #log: NodeLog;
  readonly #clock: Clock;
  readonly #signal: AbortSignal;

  /** After `signal` has fired, no work begins and no failure counts. */
  constructor({ log, clock }: { readonly log: NodeLog; readonly clock: Clock }, signal: AbortSignal) {
    super();
    this.#log = log;
    this.#clock = clock;
    this.#signal = signal;
  }

  /** Runs `work`, and remembers whether it failed. Never rejects. */
  async attempt(what: string, work: () => Promise<unknown>): Promise<void> {
    if (this.#signal.aborted) return;
    try {
      await work();
      this.delete(what);
    } catch (error) {
      this.report(what, error);
    }
  }

  /** Attempts `work` with pauses of `pauseMs`, until `signal` fires. Never rejects. */
  async repeat(
    what: string,
    pauseMs: number,
    signal: AbortSignal,
    work: () => Promise<unknown>,
  ): Promise<void> {
    while (!signal.aborted) {
      await this.attempt(what, work);
      await this.#clock.sleep(pauseMs, signal).catch(() => {}); // the signal has fired
    }
    this.delete(what);
  }

  /** Remembers a failure, and logs it unless it is the same as the last time. */
  report(what: string, error: unknown): void {
    if (this.#signal.aborted) return;
    const former = this.get(what);
    if (former === undefined || messageOf(former) !== messageOf(error))
      this.#log.warn({ what, err: error }, "failed: trying again");
    this.set(what, error);
  }
}
