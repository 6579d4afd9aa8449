import { mkdirSync } from "node:fs";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import type { Socket } from "node:net";
import { dirname } from "node:path";
import { listenOnPath, type Mount, statusOf } from "../../api/index.ts";
import type { ClusterNode } from "../../cluster/index.ts";
import { type Clock, discoverySocketPath, groupBy, type Jobs, messageOf } from "../../core/index.ts";
import { peerNetns, renewBindMount } from "../../linux/kernel/index.ts";
import type { Controller } from "../../network/cnm/index.ts";
import { ContainerFeed, FeedClient } from "./container-feed.ts";
import { apiVersion, eventStream, handleRequest } from "./routes.ts";
import { readSwarm, type Swarm } from "./swarm.ts";
import { netnsKey, vantageOf } from "./vantage.ts";

export interface DiscoverySocketInit {
  /** The daemon's run directory. */
  readonly run: string;
  readonly node: ClusterNode;
  readonly controller: Controller;
  readonly clock: Clock;
  readonly jobs: Jobs;
}

interface Connection {
  /** Identifies the client's network namespace. */
  readonly netns: string;
  readonly client: FeedClient;
  isBusy: boolean;
}

/** How long a cluster snapshot is cached. Traefik sends one request per service and per task. */
const cacheTtlMs = 1000;
/** Bounds memory, as each connection can buffer a response. Traefik and Prometheus need only a few. */
const maxConnections = 64;
/** A client that is this far behind on its events is disconnected. It can list the containers again. */
const maxBufferedBytes = 1024 * 1024;

/**
 * A read-only substitute for the Docker socket. Its clients are Internet-facing, so it never exposes
 * environment variables, commands, mounts or secrets. Any user inside a container may connect, but on the
 * host only root can access its directory.
 */
export class DiscoverySocket {
  readonly #init: DiscoverySocketInit;
  readonly #path: string;
  readonly #server = createServer({ requireHostHeader: false, requestTimeout: 10_000 });
  /** Oldest first. */
  readonly #connections = new Map<Socket, Connection>();
  readonly #feed: ContainerFeed;
  #removeFile = () => {};
  #last: { readonly swarm: Promise<Swarm>; until: number } | undefined;

  constructor(init: DiscoverySocketInit) {
    this.#init = init;
    this.#path = discoverySocketPath(init.run);
    this.#feed = new ContainerFeed(init.node, init.controller);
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
    this.#feed.close();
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

  /**
   * At the connection limit, evicts the oldest connection of the client that has the most. Idle connections can't lock
   * out a new client, or end another one's event stream.
   */
  #admit(socket: Socket): void {
    const { node, controller, clock } = this.#init;
    const netns = netnsKey(peerNetns(socket));
    const client =
      [...this.#connections.values()].find((one) => one.netns === netns)?.client ??
      new FeedClient(this.#feed, vantageOf(netns, controller, node.records), clock);
    this.#connections.set(socket, { netns, client, isBusy: false });
    socket.once("close", () => this.#connections.delete(socket));
    if (this.#connections.size <= maxConnections) return;
    const byClient = groupBy(this.#connections, ([, connection]) => connection.netns);
    const [oldest] = [...byClient.values()].sort((a, b) => b.length - a.length)[0]?.[0] ?? [];
    if (oldest !== undefined) this.#connections.delete(oldest.destroy());
  }

  async #respond(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const connection = this.#connections.get(request.socket);
    // Reject pipelining: a client that never reads could fill the daemon's memory with responses.
    if (connection === undefined || connection.isBusy) return void request.socket.destroy();
    connection.isBusy = true;
    response.once("finish", () => Object.assign(connection, { isBusy: false }));
    const sources = { readSwarm: () => this.#swarm(), containers: connection.client };
    const { status, body } = await handleRequest(request, sources).then(
      (result) => ({ status: 200, body: result }),
      (error: unknown) => ({ status: statusOf(error), body: { message: messageOf(error) } }),
    );
    const isText = typeof body === "string";
    response.writeHead(status, {
      "Api-Version": apiVersion,
      "Content-Type": isText ? "text/plain" : "application/json",
    });
    if (body === eventStream) await streamEvents(connection.client, response);
    else response.end(isText ? body : JSON.stringify(body));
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

/** Writes a client's events until it disconnects or falls behind. Never rejects. */
async function streamEvents(client: FeedClient, response: ServerResponse): Promise<void> {
  const closed = new AbortController();
  response.once("close", () => closed.abort()).flushHeaders();
  try {
    for await (const event of client.events(closed.signal)) {
      if (response.writableLength > maxBufferedBytes) break;
      response.write(`${JSON.stringify(event)}\n`);
    }
  } catch {
    // The client has left, or it will get the reason when it reconnects and lists the containers.
  }
  closed.abort();
  response.destroy();
}
