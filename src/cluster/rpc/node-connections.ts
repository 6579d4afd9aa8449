import type { Duplex } from "node:stream";
import { type Id, isWeftError, WeftError } from "../../core/index.ts";
import type { RpcConnection, RpcRequest } from "./connection.ts";

interface Entry {
  readonly connection: RpcConnection;
  readonly isAuthenticated: () => boolean;
}

/** The reverse connections that nodes have opened to this manager. */
export class NodeConnections {
  /** Oldest first. An older connection may be dead, or may be finishing its streams. */
  readonly #byNode = new Map<Id, readonly Entry[]>();

  /** Registers a connection until it closes. It is only used while `isAuthenticated` returns true. */
  add(node: Id, connection: RpcConnection, isAuthenticated: () => boolean): void {
    const entries = this.#entries(node);
    if (connection.closed.aborted || entries.some((entry) => entry.connection === connection)) return;
    this.#byNode.set(node, [...entries, { connection, isAuthenticated }]);
    connection.closed.addEventListener("abort", () => {
      const remaining = this.#entries(node).filter((entry) => entry.connection !== connection);
      if (remaining.length > 0) this.#byNode.set(node, remaining);
      else this.#byNode.delete(node);
    });
  }

  /**
   * Opens a stream to `request.node` through the first of `hops` that can reach it. A hop is either the node
   * itself or another manager. Throws NODE_UNREACHABLE, the node's error, or `signal.reason`.
   */
  async open(hops: readonly Id[], request: RpcRequest, signal: AbortSignal): Promise<Duplex> {
    for (const hop of hops) {
      const entry = this.#entries(hop).findLast(({ isAuthenticated }) => isAuthenticated());
      try {
        if (entry !== undefined) return await entry.connection.open(request, signal);
      } catch (error) {
        if (signal.aborted || !isDisconnected(error)) throw error;
      }
    }
    throw new WeftError("NODE_UNREACHABLE", "node is not connected to any manager");
  }

  #entries(node: Id): readonly Entry[] {
    return this.#byNode.get(node) ?? [];
  }
}

/** Whether a call to a node failed for lack of a connection, so that a retry may succeed. */
export function isDisconnected(error: unknown): boolean {
  return isWeftError(error, "NODE_UNREACHABLE") || isWeftError(error, "RESPONSE_LOST");
}
