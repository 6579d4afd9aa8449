import { mkdirSync } from "node:fs";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import type { Socket } from "node:net";
import { dirname } from "node:path";
import { listenOnPath, type Mount, statusOf } from "../../api/index.ts";
import type { ClusterNode } from "../../cluster/index.ts";
import { type Clock, discoverySocketPath, type Jobs, messageOf } from "../../core/index.ts";
import { renewBindMount } from "../../linux/kernel/index.ts";
import { apiVersion, handleRequest } from "./routes.ts";
import { readSwarm, type Swarm } from "./swarm.ts";

export interface DiscoverySocketInit {
  /** The daemon's run directory. */
  readonly run: string;
  readonly node: ClusterNode;
  readonly clock: Pick<Clock, "monotonic">;
  readonly jobs: Jobs;
}

/** How long a cluster snapshot is cached. Traefik sends one request per service and per task. */
const cacheTtlMs = 1000;
/** Bounds memory, as each connection can buffer a response. Traefik and Prometheus need only a few. */
const maxConnections = 64;

/**
 * A read-only substitute for the Docker socket. Its clients are Internet-facing, so it never exposes
 * environment variables, commands, mounts or secrets. Any user inside a container may connect, but on the
 * host only root can access its directory.
 */
export class DiscoverySocket {
  readonly #init: DiscoverySocketInit;
  readonly #path: string;
  readonly #server = createServer({ requireHostHeader: false, requestTimeout: 10_000 });
  /** Open connections, oldest first. The value is true while a request is in flight. */
  readonly #connections = new Map<Socket, boolean>();
  #removeFile = () => {};
  #last: { readonly swarm: Promise<Swarm>; until: number } | undefined;

  constructor(init: DiscoverySocketInit) {
    this.#init = init;
    this.#path = discoverySocketPath(init.run);
    this.#server.on("connection", (socket) => this.#admit(socket));
    this.#server.on("request", (request, response) => void this.#respond(request, response));
  }

  /** Starts listening on the socket. Throws kernel errors. */
  async listen(): Promise<void> {
    mkdirSync(dirname(this.#path), { recursive: true, mode: 0o700 });
    const access = { mode: 0o666, group: "root", groupFile: "/etc/group" };
    this.#removeFile = await listenOnPath(this.#server, this.#path, access, maxConnections);
  }

  close(): void {
    this.#removeFile();
    this.#server.close();
    this.#server.closeAllConnections();
  }

  /**
   * Remounts the socket in a running container after a daemon restart, since its bind mount still points to
   * the old, dead socket. Failures are reported by `weft doctor`.
   */
  remountIn(container: string, pid: number, mounts: readonly Mount[]): void {
    for (const { Type, Source, Target } of mounts)
      if (Type === "bind" && Source === this.#path)
        void this.#init.jobs
          .add(`Docker API socket for ${container}`)
          .attempt(() => renewBindMount(pid, Source, Target));
  }

  /** At the connection limit, evicts the oldest connection so that idle ones can't lock out new clients. */
  #admit(socket: Socket): void {
    this.#connections.set(
      socket.once("close", () => this.#connections.delete(socket)),
      false,
    );
    const [oldest] = this.#connections.keys();
    if (oldest !== undefined && this.#connections.size > maxConnections)
      this.#connections.delete(oldest.destroy());
  }

  async #respond(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { socket } = request;
    // Reject pipelining: a client that never reads could fill the daemon's memory with responses.
    if (this.#connections.get(socket) !== false) return void socket.destroy();
    this.#connections.set(socket, true);
    response.once("finish", () => this.#connections.has(socket) && this.#connections.set(socket, false));
    const { status, body } = await handleRequest(request, () => this.#swarm()).then(
      (result) => ({ status: 200, body: result }),
      (error: unknown) => ({ status: statusOf(error), body: { message: messageOf(error) } }),
    );
    const isText = typeof body === "string";
    response.writeHead(status, {
      "Api-Version": apiVersion,
      "Content-Type": isText ? "text/plain" : "application/json",
    });
    response.end(isText ? body : JSON.stringify(body));
  }

  #swarm(): Promise<Swarm> {
    const { node, clock } = this.#init;
    if (this.#last !== undefined && clock.monotonic() < this.#last.until) return this.#last.swarm;
    const last = { swarm: readSwarm(node), until: Number.POSITIVE_INFINITY };
    this.#last = last;
    const expire = () => {
      last.until = clock.monotonic() + cacheTtlMs;
    };
    last.swarm.then(expire, expire);
    return last.swarm;
  }
}
