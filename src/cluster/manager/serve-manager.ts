import { once } from "node:events";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { createServer as createTlsServer, type TLSSocket, type TlsOptions } from "node:tls";
import { ConcurrencyLimit, groupBy, type Id, isId, parseAddress, within } from "../../core/index.ts";
import { innerTls, type NodeCredentials, outerTls } from "../certificates/index.ts";
import { handshakeTimeoutMs, idleTimeoutMs } from "../protocol.ts";
import { nodeTable } from "../records/records.ts";
import { listenForNodes } from "./listener.ts";
import {
  type Client,
  createSessionDeps,
  limitRate,
  maxRequestBytes,
  NodeSession,
  type SessionDeps,
  type SessionOptions,
} from "./node-session.ts";

/** How many connections may be open without being identified as a node's. */
export const maxAnonymous = 512;

/**
 * How many certificate handshakes run concurrently. The rest wait in line, so when many nodes reconnect, the
 * manager finishes the handshakes it has started. A stalled one gives up its slot after `slotMs`.
 */
export const maxHandshakes = 32;
const slotMs = 5000;

/** The cost of a certificate handshake, in rate limit tokens. */
const handshakeTokens = 20;

export interface ManagerServerOptions extends SessionOptions {
  /** The manager's own certificate and key. */
  readonly credentials: NodeCredentials;
  readonly host: string;
  /** The TCP port; 0 for any free port. */
  readonly port: number;
  /** Connections close when data goes unacknowledged for this many ms. Default: `idleTimeoutMs`. */
  readonly ackTimeoutMs?: number;
}

export interface ManagerServer {
  readonly port: number;
  /** Replaces the server certificate without affecting open connections. */
  useCredentials(credentials: NodeCredentials): void;
  /** Stops listening and closes all connections. */
  close(): void;
}

/** Serves RPCs to nodes. Throws INVALID_ADDRESS or any error from listenForNodes(). */
export async function serveManager(options: ManagerServerOptions): Promise<ManagerServer> {
  const { host, port, log, ackTimeoutMs = idleTimeoutMs } = options;
  const acceptor = new Acceptor(createSessionDeps(options), options.credentials);
  const sockets = new Set<Socket>();
  const keepAlive = { keepAlive: true, keepAliveInitialDelay: ackTimeoutMs / 2 };
  const server = createServer({ noDelay: true, ...keepAlive }, (socket) => {
    sockets.add(socket.once("close", () => sockets.delete(socket)));
    acceptor.accept(socket).catch(() => socket.destroy()); // anyone can cause this, so it isn't logged
  });
  listenForNodes(server, parseAddress(host), port, ackTimeoutMs);
  await once(server, "listening");
  server.on("error", (error) => log.warn({ err: error }, "failed to accept a connection"));
  return {
    port: (server.address() as AddressInfo).port, // a TCP address
    useCredentials: (credentials) => acceptor.useCredentials(credentials),
    close() {
      server.close();
      for (const socket of sockets) socket.destroy();
    },
  };
}

/** Takes new connections through both TLS handshakes; see certificates/tls.ts. */
class Acceptor {
  readonly #deps: SessionDeps;
  readonly #outer: TlsLayer;
  readonly #forNodes = new TlsLayer({ requestCert: true, rejectUnauthorized: false });
  /** For joining hosts and removed nodes, which must not get a chance to send a certificate. */
  readonly #forOthers = new TlsLayer({});
  readonly #pskOwners = new WeakMap<TLSSocket, Id>();
  /** Connections that do not belong to a current node, oldest first. */
  readonly #anonymous = new Set<Socket>();
  readonly #handshakes = new ConcurrencyLimit(maxHandshakes);

  constructor(deps: SessionDeps, credentials: NodeCredentials) {
    this.#deps = deps;
    this.#outer = new TlsLayer({
      ...outerTls,
      pskCallback: (socket, identity) => {
        if (isId(identity)) this.#pskOwners.set(socket, identity);
        try {
          return Buffer.from(deps.manager.authority.psk(this.#pskOwners.get(socket)));
        } catch {
          return null; // the store is unreadable, and an exception here would crash the daemon
        }
      },
    });
    this.useCredentials(credentials);
  }

  useCredentials({ certificate, key, ca }: NodeCredentials): void {
    this.#forNodes.server.setSecureContext(innerTls({ certificate, key }));
    // Joining hosts need the CA certificate.
    this.#forOthers.server.setSecureContext(innerTls({ certificate: `${certificate}\n${ca}`, key }));
  }

  /** Starts a session on a new connection. Throws if a handshake fails or the client is rate limited. */
  async accept(tcp: Socket): Promise<void> {
    const { manager } = this.#deps;
    const source = sourceOf(tcp);
    const deadline = setTimeout(() => tcp.destroy(), handshakeTimeoutMs);
    tcp.once("close", () => clearTimeout(deadline));
    this.#addAnonymous(tcp);

    const outer = await this.#outer.handshake(tcp);
    const node = this.#pskOwners.get(outer);
    limitRate(this.#deps, { source, node }, handshakeTokens);
    const isNode = () => node !== undefined && nodeTable.has(manager.store, node);
    if (node !== undefined && !isNode()) await manager.catchUp(); // it may have joined through another manager
    if (!isNode()) {
      const socket = await this.#forOthers.handshake(outer);
      socket.on("data", () => socket.bytesRead > maxRequestBytes && socket.destroy());
      this.#startSession(tcp, socket, { source, node });
      return;
    }

    this.#anonymous.delete(tcp);
    const { handshake } = await this.#handshakes.run(async () => {
      const handshake = this.#forNodes.handshake(outer);
      await within(manager.clock, slotMs, handshake);
      return { handshake };
    });
    const socket = await handshake;
    clearTimeout(deadline);
    this.#startSession(tcp, socket, { source, node, certificate: socket.getPeerX509Certificate() });
  }

  #startSession(tcp: Socket, socket: TLSSocket, client: Client): void {
    const { connection } = new NodeSession(this.#deps, socket, client);
    // A nested TLS socket does not emit "close" if the TCP socket is destroyed first.
    tcp.once("close", () => connection.destroy());
  }

  /** If there are too many anonymous connections, closes the oldest from the address that has the most. */
  #addAnonymous(socket: Socket): void {
    this.#anonymous.add(socket.once("close", () => this.#anonymous.delete(socket)));
    if (this.#anonymous.size <= maxAnonymous) return;
    const groups = [...groupBy([...this.#anonymous], ({ remoteAddress }) => remoteAddress).values()];
    const [oldest = socket] = groups.reduce((one, other) => (other.length > one.length ? other : one));
    this.#anonymous.delete(oldest.destroy());
  }
}

/** Runs server-side TLS handshakes on sockets that are already connected. */
class TlsLayer {
  readonly server: ReturnType<typeof createTlsServer>;
  /** Handshakes in progress. Node does not expose a TLS socket's parent, so they are keyed by address. */
  readonly #pending = new Map<string, (socket: TLSSocket) => void>();

  constructor(options: TlsOptions) {
    this.server = createTlsServer({ ca: [], ...options }, (socket) => {
      socket.on("error", () => socket.destroy());
      const resolve = this.#pending.get(flowOf(socket));
      // A socket that was just reset no longer has an address.
      if (resolve === undefined) socket.destroy();
      else resolve(socket);
    });
    this.server.on("tlsClientError", (_error, socket) => socket.destroy());
  }

  /** Resolves with the TLS socket. Rejects if the handshake fails or the connection closes. */
  handshake(socket: Socket): Promise<TLSSocket> {
    const flow = flowOf(socket);
    return new Promise<TLSSocket>((resolve, reject) => {
      const fail = () => reject(new Error("connection closed during the TLS handshake"));
      if (socket.destroyed || socket.remotePort === undefined) return fail();
      this.#pending.set(flow, resolve);
      this.server.emit("connection", socket.once("close", fail));
    }).finally(() => this.#pending.delete(flow));
  }
}

function flowOf({ remoteAddress, remotePort, localAddress }: Socket): string {
  return `${remoteAddress} ${remotePort} ${localAddress}`;
}

/** Returns the client's IP address, converting an IPv4-mapped address to plain IPv4. */
function sourceOf({ remoteAddress = "" }: Socket): string {
  return remoteAddress.replace(/^::ffff:(?=.*\.)/, "");
}
