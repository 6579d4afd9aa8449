import { silenceMs } from "../../../src/cluster/protocol.ts";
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

/** How long a message is under way, in ms. */
const wayMs = 1;
/** How long a node waits for a connection or an answer, in ms, as in manager-client.ts. */
export const timeoutMs = 10_000;

/**
 * A TCP connection to a manager's server in memory. The caller learns at once of a cut, a block and a dead daemon. It learns of a
 * host without power only by waiting in vain.
 */
export class MemoryLine {
  readonly server: MemoryServer;
  /** The server's host. */
  readonly target: MemoryHost;
  readonly #life: DaemonLife;
  /** Rejects when the caller notices that the connection is broken. */
  readonly #loss: Promise<never>;
  readonly #forget: () => void;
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
    this.#loss.catch(() => {}); // carry() throws it, but nothing may be under way at that moment
    this.#forget = cluster.onBreak(() => {
      if (!life.isOver && target.server === server && cluster.canCall(host, target, address)) return;
      this.#isBroken = true;
      this.#forget();
      hangUp();
      const broken = new WeftError("RESPONSE_LOST", `the connection to ${target.address} broke`);
      if (target.isOn) life.timers.after(wayMs, () => lose(broken));
      else life.timers.after(silenceMs, () => lose(unreachable(target.address)));
    });
  }

  /** Connects to the manager at an address. Calls `hangUp` if the connection breaks later. Throws MANAGER_UNREACHABLE. */
  static async open(caller: Caller, address: string, hangUp = () => {}): Promise<MemoryLine> {
    const { cluster, host, life } = caller;
    await life.clock.sleep(wayMs);
    const target = address === "127.0.0.1" ? host : cluster.hostAt(address);
    if (target?.server !== undefined && cluster.canCall(host, target, address))
      return new MemoryLine(caller, address, target, target.server, hangUp);
    if (target?.isOn === false) await life.clock.sleep(timeoutMs);
    throw unreachable(address);
  }

  /** Brings the server's answer or error to the caller. Throws RESPONSE_LOST or MANAGER_UNREACHABLE if the connection breaks first. */
  carry<T>(answer: Promise<T>): Promise<T> {
    const arrived = answer.finally(async () => {
      await this.#life.clock.sleep(wayMs);
      if (this.#isBroken) await this.#loss;
    });
    return Promise.race([arrived, this.#loss]);
  }

  close(): void {
    this.#forget();
  }
}

/** Returns the error for a manager that is silent or refuses connections. */
export function unreachable(address: string): WeftError {
  return new WeftError("MANAGER_UNREACHABLE", `no manager answers at ${address}`);
}
