import { idleTimeoutMs } from "../../../src/cluster/protocol.ts";
import { WeftError } from "../../../src/core/index.ts";
import type { DaemonLife } from "./daemon-life.ts";
import type { MemoryCluster } from "./memory-cluster.ts";
import type { MemoryHost } from "./memory-host.ts";
import type { MemoryServer } from "./memory-server.ts";

/** The daemon that calls a manager. */
export interface Caller {
  readonly cluster: MemoryCluster;
  readonly host: MemoryHost;
  readonly life: DaemonLife;
}

/** One-way message latency, in ms. */
const latencyMs = 1;
/** Connect and response timeout in ms. Matches `manager-client.ts`. */
export const timeoutMs = 10_000;

/**
 * A simulated TCP connection to a manager. It fails immediately on a partition, a blocked port or a daemon
 * crash. It times out if the host is powered off.
 */
export class MemorySocket {
  readonly server: MemoryServer;
  /** The server's host. */
  readonly target: MemoryHost;
  readonly #life: DaemonLife;
  /** Rejects when the caller detects that the connection is broken. */
  readonly #loss: Promise<never>;
  readonly #unsubscribe: () => void;
  #isBroken = false;

  private constructor(
    { cluster, host, life }: Caller,
    address: string,
    target: MemoryHost,
    server: MemoryServer,
    hangUp: () => void,
  ) {
    this.server = server;
    this.target = target;
    this.#life = life;
    let lose = (_error: WeftError) => {};
    this.#loss = new Promise((_resolve, reject) => {
      lose = reject;
    });
    this.#loss.catch(() => {}); // avoids an unhandled rejection when nothing is in flight
    this.#unsubscribe = cluster.onBreak(() => {
      if (!life.isDead && target.server === server && cluster.canCall(host, target, address)) return;
      this.#isBroken = true;
      this.#unsubscribe();
      hangUp();
      const broken = new WeftError("RESPONSE_LOST", `the connection to ${target.address} broke`);
      if (target.isOn) life.timers.after(latencyMs, () => lose(broken));
      else life.timers.after(idleTimeoutMs, () => lose(unreachable(target.address)));
    });
  }

  /** Connects to a manager or throws MANAGER_UNREACHABLE. Calls `hangUp` on a later disconnect. */
  static async open(caller: Caller, address: string, hangUp = () => {}): Promise<MemorySocket> {
    const { cluster, host, life } = caller;
    await life.clock.sleep(latencyMs);
    const target = address === "127.0.0.1" ? host : cluster.hostAt(address);
    if (target?.server !== undefined && cluster.canCall(host, target, address))
      return new MemorySocket(caller, address, target, target.server, hangUp);
    if (target?.isOn === false) await life.clock.sleep(timeoutMs);
    throw unreachable(address);
  }

  /**
   * Delivers the server's response or error. Throws RESPONSE_LOST or MANAGER_UNREACHABLE if the connection
   * breaks first.
   */
  deliver<T>(response: Promise<T>): Promise<T> {
    const arrived = response.finally(async () => {
      await this.#life.clock.sleep(latencyMs);
      if (this.#isBroken) await this.#loss;
    });
    return Promise.race([arrived, this.#loss]);
  }

  close(): void {
    this.#unsubscribe();
  }
}

/** Returns the error for a manager connection that times out or is refused. */
export function unreachable(address: string): WeftError {
  return new WeftError("MANAGER_UNREACHABLE", `no manager answers at ${address}`);
}
