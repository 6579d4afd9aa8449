import type { RpcConnection, RpcHandler } from "./connection.ts";
import type { ManagerClient } from "./manager-client.ts";

/** Keeps a connection open from this node to each manager, so that managers can call it even behind NAT. */
export class ReverseConnections {
  readonly #handle: RpcHandler;
  /** Each promise resolves with undefined if the attempt failed. */
  readonly #connections = new Map<ManagerClient, Promise<RpcConnection | undefined>>();

  constructor(handle: RpcHandler) {
    this.#handle = handle;
  }

  /**
   * Starts connecting to `managers` where needed. Other connections close once their streams have finished,
   * so renewing a certificate does not interrupt an exec session.
   */
  reconcile(managers: readonly ManagerClient[]): void {
    for (const [manager, opening] of this.#connections) {
      if (managers.includes(manager)) continue;
      this.#connections.delete(manager);
      void opening.then((connection) => connection?.drain());
    }
    for (const manager of managers) if (!this.#connections.has(manager)) void this.#open(manager);
  }

  async #open(manager: ManagerClient): Promise<void> {
    const opening = manager.openReverse(this.#handle).catch(() => undefined); // heartbeats report the reason
    this.#connections.set(manager, opening);
    const forget = () => this.#connections.get(manager) === opening && this.#connections.delete(manager);
    const connection = await opening;
    if (connection === undefined || connection.closed.aborted) forget();
    else connection.closed.addEventListener("abort", forget);
  }
}
