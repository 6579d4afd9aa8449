import { once } from "node:events";
import { createServer, type Socket } from "node:net";
import { TickBudget } from "../../core/index.ts";
import { sys } from "../../linux/kernel/index.ts";
import { closeIfStillOwned, ownFd } from "./fd.ts";
import { TcpConnection, type TcpInit } from "./tcp-connection.ts";
import { unitsPerTick } from "./work-budget.ts";

/**
 * Per-connection SO_SNDBUF, which bounds the responses queued for a client that isn't reading. The kernel
 * doubles this value to allow for overhead. Without a limit, each buffer can grow to 4 MB.
 */
const sendBufferBytes = 65_536;

/**
 * Serves DNS on `fd`, a bound TCP socket that may already be listening. Takes ownership of `fd`; on failure,
 * closes it and rejects with the socket error. Returns a function that closes the listener and all
 * connections, and resolves once their file descriptors are closed.
 */
export async function listenTcp(fd: number, init: TcpInit): Promise<() => Promise<void>> {
  const owned = ownFd(fd);
  const connections = new TcpConnections(init);
  const server = createServer({ allowHalfOpen: true, noDelay: true }, (socket) => connections.add(socket));
  try {
    sys.setsockopt(fd, sys.SOL_SOCKET, sys.SO_SNDBUF, sendBufferBytes); // inherited by connections
    await once(server.listen({ fd, exclusive: true }), "listening");
  } catch (error) {
    closeIfStillOwned(owned);
    throw error;
  }
  server.on("error", () => init.counters.connectionsRefused++); // accept failed: out of fds
  const closed = new Promise<void>((resolve) => server.once("close", resolve));
  return async () => {
    if (server.listening) server.close();
    const ended = [...connections.sockets].map((socket) => once(socket.destroy(), "close"));
    await Promise.all([closed, ...ended]);
  };
}

/**
 * Tracks and limits one sandbox's TCP connections. At the limit, a new connection evicts the least recently
 * used one, so idle connections can't lock out new clients. Connections with a pending upstream query are
 * evicted last.
 */
class TcpConnections {
  readonly #init: TcpInit;
  /** Shared by all connections. */
  readonly #budget = new TickBudget(unitsPerTick);
  /** Connections that hold a slot, least recently used first. */
  readonly #live = new Set<TcpConnection>();
  readonly #sockets = new Set<Socket>();

  constructor(init: TcpInit) {
    this.#init = init;
  }

  get sockets(): ReadonlySet<Socket> {
    return this.#sockets;
  }

  /** Serves a new connection, or closes it if no slot is available. */
  add(socket: Socket): void {
    const { counters } = this.#init;
    if (!this.#acquireSlot()) {
      counters.connectionsRefused++;
      socket.destroy();
      return;
    }
    this.#sockets.add(socket);
    const connection = new TcpConnection(socket, {
      ...this.#init,
      budget: this.#budget,
      onQuery: () => this.#touch(connection),
    });
    this.#live.add(connection);
    socket.once("close", () => {
      this.#sockets.delete(socket);
      this.#release(connection);
    });
  }

  /** Acquires a slot, evicting one of this sandbox's connections if needed. Returns false on failure. */
  #acquireSlot(): boolean {
    const { limits, slots } = this.#init;
    if (this.#live.size < limits.maxConnections && slots.take()) return true;
    const victim = this.#pickVictim();
    if (victim === undefined) return false;
    this.#release(victim); // the fd closes now, but "close" is emitted later
    victim.abort();
    return slots.take();
  }

  #pickVictim(): TcpConnection | undefined {
    let first: TcpConnection | undefined;
    for (const connection of this.#live) {
      if (!connection.isWaiting) return connection;
      first ??= connection;
    }
    return first;
  }

  #touch(connection: TcpConnection): void {
    if (this.#live.delete(connection)) this.#live.add(connection);
  }

  #release(connection: TcpConnection): void {
    if (this.#live.delete(connection)) this.#init.slots.release();
  }
}
