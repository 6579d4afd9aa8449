import { ExitError, signalExitCode } from "../messages/failures.ts";

const forwardedSignals = ["SIGHUP", "SIGINT", "SIGQUIT", "SIGTERM", "SIGUSR1", "SIGUSR2"] as const;

/**
 * Forwards the CLI's signals to a process. If a signal arrives before {@link forwardTo} is called, startup is
 * canceled.
 */
export class SignalForwarder {
  #target: ((signal: NodeJS.Signals) => void) | undefined;
  #earlySignal: NodeJS.Signals | undefined;
  readonly #onSignal = (signal: NodeJS.Signals) => {
    if (this.#target === undefined) this.#earlySignal ??= signal;
    else this.#target(signal);
  };

  constructor() {
    for (const signal of forwardedSignals) process.on(signal, this.#onSignal);
  }

  /** Whether a signal arrived before forwarding began. */
  get isCanceled(): boolean {
    return this.#earlySignal !== undefined;
  }

  /** Starts forwarding signals to `target`. Throws ExitError if a signal has already arrived. */
  forwardTo(target: (signal: NodeJS.Signals) => void): void {
    if (this.#earlySignal !== undefined) throw new ExitError(signalExitCode(this.#earlySignal));
    this.#target = target;
  }

  /** Restores default signal handling. */
  [Symbol.dispose](): void {
    for (const signal of forwardedSignals) process.off(signal, this.#onSignal);
  }
}
