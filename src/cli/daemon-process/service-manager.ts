import { messageOf } from "../../core/index.ts";

/** Environment variable with systemd's notification socket for Type=notify units (sd_notify(3)). */
const socketVariable = "NOTIFY_SOCKET";

/** Reports the daemon's state to the service manager that started it. Does nothing if there is none. */
export class ServiceManager {
  readonly #send: ((text: string) => void) | undefined;
  readonly #onError: (message: string) => void;

  private constructor(send: ((text: string) => void) | undefined, onError: (message: string) => void) {
    this.#send = send;
    this.#onError = onError;
  }

  /**
   * Reads NOTIFY_SOCKET and removes it from `env`, so that child processes can't send notifications on the
   * daemon's behalf. Calls `onError` if a notification fails.
   */
  static async of(
    env: Record<string, string | undefined>,
    onError: (message: string) => void,
  ): Promise<ServiceManager> {
    const address = env[socketVariable];
    delete env[socketVariable];
    if (address === undefined || address === "") return new ServiceManager(undefined, onError);
    const { sendUnixDatagram } = await import("../../linux/kernel/index.ts");
    return new ServiceManager((text) => sendUnixDatagram(address, Buffer.from(text)), onError);
  }

  ready(status: string): void {
    this.#notify(status, "READY=1");
  }

  stopping(status: string): void {
    this.#notify(status, "STOPPING=1");
  }

  /** Sets the line that `systemctl status` shows. */
  status(status: string): void {
    this.#notify(status);
  }

  #notify(status: string, ...assignments: readonly string[]): void {
    const line = status.replaceAll(/\s*\n\s*/g, "; ");
    try {
      this.#send?.([...assignments, `STATUS=${line}`].join("\n"));
    } catch (error) {
      this.#onError(`cannot notify the service manager: ${messageOf(error)}`);
    }
  }
}
