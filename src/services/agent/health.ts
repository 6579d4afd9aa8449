import { createReadStream } from "node:fs";
import { text } from "node:stream/consumers";
import type { HealthCheck } from "../../api/index.ts";
import { type Clock, messageOf } from "../../core/index.ts";
import type { TaskContainer } from "./executor.ts";

/** How often a starting task is checked at least, in ms. It gets connections sooner than its interval would allow. */
const startIntervalMs = 500;

/** The health check of one running container. All methods reject when `signal` fires. */
export class Health {
  readonly #container: Pick<TaskContainer, "exec">;
  readonly #check: HealthCheck;
  readonly #clock: Clock;

  constructor(container: Pick<TaskContainer, "exec">, check: HealthCheck, clock: Clock) {
    this.#container = container;
    this.#check = check;
    this.#clock = clock;
  }

  /** Waits for the first success. Returns the reason if the start period and all retries have passed without one. */
  async untilHealthy(signal: AbortSignal): Promise<string | undefined> {
    const { StartPeriod, Interval, Retries } = this.#check;
    const end = this.#clock.monotonic() + (StartPeriod + Interval * Retries) * 1000;
    for (let attempt = 1; ; attempt++) {
      const failure = await this.#failure(signal);
      if (failure === undefined || (attempt >= Retries && this.#clock.monotonic() >= end)) return failure;
      await this.#clock.sleep(Math.min(Interval * 1000, startIntervalMs), signal);
    }
  }

  /** Waits until the check has failed too often in a row, and returns the last reason. */
  async untilUnhealthy(signal: AbortSignal): Promise<string> {
    for (let failures = 0; ; ) {
      await this.#clock.sleep(this.#check.Interval * 1000, signal);
      const failure = await this.#failure(signal);
      failures = failure === undefined ? 0 : failures + 1;
      if (failure !== undefined && failures >= this.#check.Retries) return failure;
    }
  }

  async #failure(signal: AbortSignal): Promise<string | undefined> {
    const { Args, Timeout } = this.#check;
    const over = new AbortController();
    const end = () => over.abort();
    signal.addEventListener("abort", end);
    try {
      const failure = await Promise.race([
        this.#container.exec(Args, over.signal).then(
          (status) => (status === 0 ? undefined : `exited with status ${status}`),
          (error: unknown) => `could not run: ${messageOf(error)}`,
        ),
        this.#clock.sleep(Timeout * 1000, over.signal).then(() => `took more than ${Timeout} s`),
      ]);
      signal.throwIfAborted();
      return failure && `unhealthy: its health check ${failure}`;
    } finally {
      signal.removeEventListener("abort", end);
      end();
    }
  }
}

/** Whether programs listen on all of these TCP ports in the network namespace of a process. False if the process has ended. */
export async function isListening(pid: number, ports: readonly number[]): Promise<boolean> {
  if (ports.length === 0) return true;
  // The kernel lists listening sockets first. The sandbox decides how long the rest is, so the rest is not read.
  const beginningOf = (file: string) =>
    text(createReadStream(`/proc/${pid}/net/${file}`, { end: 65_535 })).catch(() => ""); // the process has ended
  const sockets = (await beginningOf("tcp")) + (await beginningOf("tcp6"));
  // Each line has the local address with its port, the remote address, and the state. 0A is TCP_LISTEN.
  const open = Array.from(sockets.matchAll(/:([0-9A-F]{4}) \S+ 0A /g), ([, port = ""]) =>
    Number.parseInt(port, 16),
  );
  return ports.every((port) => open.includes(port));
}
