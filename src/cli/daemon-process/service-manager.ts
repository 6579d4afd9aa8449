import { type Clock, messageOf, systemClock } from "../../core/index.ts";

/** Environment variables that systemd sets for Type=notify units (sd_notify(3), sd_watchdog_enabled(3)). */
const variables = ["NOTIFY_SOCKET", "WATCHDOG_USEC", "WATCHDOG_PID"];
/** More than the customary two, so that a slow probe can use almost the whole timeout. */
const probesPerTimeout = 12;

/** Reports the daemon's state to the service manager that started it. Does nothing if there is none. */
export class ServiceManager {
  readonly #send: ((text: string) => void) | undefined;
  readonly #onError: (message: string) => void;
  /** The watchdog timeout, or 0 if the watchdog is disabled. */
  readonly #watchdogMs: number;
  readonly #closing = new AbortController();

  private constructor(
    send: ((text: string) => void) | undefined,
    onError: (message: string) => void,
    watchdogMs = 0,
  ) {
    this.#watchdogMs = watchdogMs;
    this.#send = send;
    this.#onError = onError;
  }

  /**
   * Reads systemd's variables and removes them from `env`, so that child processes can't send notifications
   * on the daemon's behalf. Calls `onError` if a notification fails.
   */
  static async of(
    env: Record<string, string | undefined>,
    onError: (message: string) => void,
  ): Promise<ServiceManager> {
    const { NOTIFY_SOCKET: address, WATCHDOG_USEC: timeout } = env;
    for (const name of variables) delete env[name];
    if (address === undefined || address === "") return new ServiceManager(undefined, onError);
    const { sendUnixDatagram } = await import("../../daemon/index.ts"); // avoids loading a second bundle
    const watchdogMs = Number(timeout) / 1000 || 0;
    return new ServiceManager((text) => sendUnixDatagram(address, Buffer.from(text)), onError, watchdogMs);
  }

  ready(status: string): void {
    this.#notify(status, "READY=1");
  }

  /**
   * Feeds the watchdog each time all `probes` have settled, until {@link close}. A probe that fails has still
   * responded: a restart fixes a hang, but not an error such as a full disk.
   */
  async feedWatchdog(
    probes: readonly (() => Promise<unknown>)[],
    clock: Pick<Clock, "sleep"> = systemClock,
  ): Promise<void> {
    const { signal } = this.#closing;
    while (this.#watchdogMs > 0 && !signal.aborted) {
      await Promise.allSettled(probes.map((probe) => probe()));
      if (!signal.aborted) this.#trySend("WATCHDOG=1");
      await clock.sleep(this.#watchdogMs / probesPerTimeout, signal).catch(() => {}); // closed
    }
  }

  /** Stops feeding the watchdog. */
  close(): void {
    this.#closing.abort();
  }

  stopping(status: string): void {
    this.close(); // systemd disarms the watchdog during shutdown, and feeding it would rearm it
    this.#notify(status, "STOPPING=1");
  }

  /** Sets the line that `systemctl status` shows. */
  status(status: string): void {
    this.#notify(status);
  }

  #notify(status: string, ...assignments: readonly string[]): void {
    const line = status.replaceAll(/\s*\n\s*/g, "; ");
    this.#trySend([...assignments, `STATUS=${line}`].join("\n"));
  }

  #trySend(text: string): void {
    try {
      this.#send?.(text);
    } catch (error) {
      this.#onError(`cannot notify the service manager: ${messageOf(error)}`);
    }
  }
}
