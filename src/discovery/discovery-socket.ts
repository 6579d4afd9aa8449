import { mkdirSync } from "node:fs";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import type { Socket } from "node:net";
import { dirname } from "node:path";
import { listenOnPath, type Mount, statusOf } from "../api/index.ts";
import type { ClusterNode } from "../cluster/index.ts";
import { type Clock, discoverySocketPath, type Jobs, messageOf } from "../core/index.ts";
import { renewBindMount } from "../kernel/index.ts";
import { answerTo, apiVersion } from "./routes.ts";
import { readSwarm, type Swarm } from "./swarm.ts";

/** The parts of a daemon that {@link DiscoverySocket} uses. */
export interface DiscoverySocketInit {
  /** The daemon's run folder. */
  readonly run: string;
  readonly node: ClusterNode;
  readonly clock: Pick<Clock, "monotonic">;
  readonly jobs: Jobs;
}

/** How long one look at the cluster serves all requests, in ms. Traefik asks once for each service and for each task. */
const freshMs = 1000;
/** Each connection can hold one answer in the daemon's memory. Traefik and Prometheus have a few. */
const mostConnections = 64;

/**
 * The socket that stands in for Docker's. Its clients face the Internet, so it tells them no variables, commands, mounts or secrets, and
 * lets them change nothing. Every user of a container may connect, but on the host only root can enter its folder.
 */
export class DiscoverySocket {
  readonly #init: DiscoverySocketInit;
  readonly #path: string;
  readonly #server = createServer({ requireHostHeader: false, requestTimeout: 10_000 });
  /** The connections, the oldest first, with whether each waits for an answer. */
  readonly #connections = new Map<Socket, boolean>();
  #removeFile = () => {};
  #last: { readonly swarm: Promise<Swarm>; until: number } | undefined;

  constructor(init: DiscoverySocketInit) {
    this.#init = init;
    this.#path = discoverySocketPath(init.run);
    this.#server.on("connection", (socket) => this.#admit(socket));
    this.#server.on("request", (request, response) => void this.#answer(request, response));
  }

  /** Creates the socket. Throws the kernel's errors. */
  async listen(): Promise<void> {
    mkdirSync(dirname(this.#path), { recursive: true, mode: 0o700 });
    const access = { mode: 0o666, group: "root", groupFile: "/etc/group" };
    this.#removeFile = await listenOnPath(this.#server, this.#path, access, mostConnections);
  }

  close(): void {
    this.#removeFile();
    this.#server.close();
    this.#server.closeAllConnections();
  }

  /**
   * Gives a running container this daemon's socket, if it has that of an earlier daemon. A bind mount keeps the old file, at which nobody
   * listens any more. `weft doctor` lists a failure.
   */
  renewIn(container: string, pid: number, mounts: readonly Mount[]): void {
    for (const { Type, Source, Target } of mounts)
      if (Type === "bind" && Source === this.#path)
        void this.#init.jobs
          .add(`discovery socket of ${container}`)
          .attempt(() => renewBindMount(pid, Source, Target));
  }

  /** A new connection pushes the oldest one out, so that idle connections lock nobody out. */
  #admit(socket: Socket): void {
    this.#connections.set(
      socket.once("close", () => this.#connections.delete(socket)),
      false,
    );
    const [oldest] = this.#connections.keys();
    if (oldest !== undefined && this.#connections.size > mostConnections)
      this.#connections.delete(oldest.destroy());
  }

  async #answer(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { socket } = request;
    // A client that sends requests ahead and reads nothing would fill the daemon's memory with answers.
    if (this.#connections.get(socket) !== false) return void socket.destroy();
    this.#connections.set(socket, true);
    response.once("finish", () => this.#connections.has(socket) && this.#connections.set(socket, false));
    const { status, body } = await answerTo(request, () => this.#swarm()).then(
      (answer) => ({ status: 200, body: answer }),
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
      last.until = clock.monotonic() + freshMs;
    };
    last.swarm.then(expire, expire);
    return last.swarm;
  }
}
