import type { X509Certificate } from "node:crypto";
import type { Duplex } from "node:stream";
import { check } from "../../api/index.ts";
import { type Id, isWeftError, WeftError, weftVersion } from "../../core/index.ts";
import type { TlsPeer } from "../certificates/index.ts";
import { type DaemonInstance, instanceOf, rejectClone } from "../membership/clones.ts";
import { nodeOf } from "../membership/nodes.ts";
import type { NodeLog } from "../node-log.ts";
import { JoinRequest, protocolVersion, RecordsRequest } from "../protocol.ts";
import { nodeTable } from "../records/records.ts";
import { RpcConnection, type RpcReply, type RpcRequest } from "../rpc/connection.ts";
import type { ManagerClient } from "../rpc/manager-client.ts";
import { isManagerUnavailable, type ManagerRoute, notAManager } from "../rpc/manager-route.ts";
import { RateLimiter } from "../rpc/rate-limiter.ts";
import { managerRoutes, type SessionRequest } from "../rpc/routes.ts";
import { closeSignal, writeLine } from "../rpc/stream.ts";
import type { Manager } from "./manager.ts";
import { RejectionLog } from "./rejection-log.ts";

/** What the TLS handshakes established about a client. */
export interface Client {
  /** The client's IP address. */
  readonly source: string;
  /** The node whose pre-shared key the client has. Undefined for a joining host. */
  readonly node: Id | undefined;
  readonly certificate?: X509Certificate | undefined;
}

export interface SessionOptions {
  readonly manager: Manager;
  readonly log: Pick<NodeLog, "warn" | "error">;
  /** Returns a signal that aborts when the manager loses quorum. */
  readonly quorum: () => AbortSignal;
  /** Returns a client for the leader if this manager is a follower. */
  readonly leader: () => Pick<ManagerClient, "call" | "waitFor"> | undefined;
}

/** State shared by all sessions of a manager's server. */
export interface SessionDeps extends SessionOptions {
  readonly routes: ReadonlyMap<string, ManagerRoute<SessionRequest>>;
  readonly rateLimiter: RateLimiter;
  readonly rejections: RejectionLog;
}

/** Each node's rate limit. A request costs one token, plus one per {@link bytesPerToken}. */
const requestRate = { perSecond: 200, burst: 2000 };
const bytesPerToken = 4096;

/** The default size limit for a request. */
export const maxRequestBytes = 131_072;

/** How long a refused connection stays open, so that the client can read the reason. */
const lingerMs = 1000;

export function createSessionDeps(options: SessionOptions): SessionDeps {
  const { features, clock } = options.manager;
  const routes = [...Object.values(managerRoutes), ...features.flatMap((feature) => feature.routes ?? [])];
  return {
    ...options,
    routes: new Map(routes.map((route) => [route.name, route])),
    rateLimiter: new RateLimiter(clock, requestRate),
    rejections: new RejectionLog(options.log, clock),
  };
}

/** Charges a node's rate limit, or a joining host's. Throws QUOTA_EXCEEDED and flags the node. */
export function limitRate(
  { manager, rateLimiter }: SessionDeps,
  { node, source }: Client,
  tokens: number,
): void {
  if (rateLimiter.take(node ?? source, tokens)) return;
  const error = new WeftError(
    "QUOTA_EXCEEDED",
    "the node is sending too many requests to the managers. If this continues, remove it with weft node rm --force",
  );
  if (node !== undefined) manager.flagNode(node, error.message);
  throw error;
}

/** Throws INCOMPATIBLE_PEER unless a request has this manager's protocol version. */
function checkProtocol({ protocol = 0 }: RpcRequest): void {
  if (protocol === protocolVersion) return;
  const [age, side] = protocol > protocolVersion ? ["a newer", "managers"] : ["an older", "node"];
  throw new WeftError(
    "INCOMPATIBLE_PEER",
    `the node uses ${age} cluster protocol than the manager, which runs weft ${weftVersion}. Upgrade weft on the ${side}`,
  );
}

/**
 * Serves one connection to a manager. A connection can outlive a certificate, a CA or the node itself, so the
 * client is authenticated again for every request and every record update.
 */
export class NodeSession {
  readonly connection: RpcConnection;
  readonly #deps: SessionDeps;
  readonly #client: Client;
  #daemon: Id | undefined;
  #recordStream: Duplex | undefined;

  constructor(deps: SessionDeps, socket: Duplex, client: Client) {
    this.#deps = deps;
    this.#client = client;
    this.connection = new RpcConnection(socket, "manager", (request, bytes) =>
      this.handle(request, bytes).catch((error: unknown) => {
        this.#onError(error);
        throw error;
      }),
    );
  }

  /** Rate limits, authenticates, validates and runs a request, in that order. */
  async handle(request: RpcRequest, bytes: number): Promise<RpcReply> {
    const { manager, routes, quorum } = this.#deps;
    const { source } = this.#client;
    const { name, reference = "" } = request;
    const route = routes.get(name);
    const isForwarded = request.node !== undefined && route?.prefersLeader === true;
    this.#daemon ??= request.daemon;
    // A follower has already charged the node whose request it forwards.
    const isManager = nodeTable.get(manager.store, this.#client.node ?? "")?.role === "manager";
    if (!(isForwarded && isManager)) limitRate(this.#deps, this.#client, 1 + bytes / bytesPerToken);
    if (!route?.isFrozen) checkProtocol(request);

    if (name === "join") {
      const { Token, ...join } = check(JoinRequest, request.body, "body");
      return { kind: "result", value: await manager.authority.join(Token, join, source) };
    }
    const peer = await this.#admit(route, isForwarded || route?.isForManagers === true);
    manager.sources.set(peer.id, source);
    if (name === "records") {
      const { Known } = check(RecordsRequest, request.body, "body");
      await manager.catchUp(); // the node may have newer records from another manager
      return { kind: "stream", serve: (stream) => void this.#streamRecords(peer.id, Known, stream) };
    }
    if (name === "reverse") {
      manager.connections.add(peer.id, this.connection, () => this.#isAuthenticated());
      return { kind: "result", value: undefined };
    }

    if (route === undefined) throw new WeftError("ROUTE_NOT_FOUND", `unknown RPC ${name}`);
    const maxBytes = route.bodyBytes ?? maxRequestBytes;
    if (bytes > maxBytes)
      throw new WeftError("BODY_TOO_LARGE", `request body is too large: the limit is ${maxBytes} bytes`);
    const body = route.body && check(route.body, request.body, "body");
    const forwarded = route.prefersLeader && !isForwarded && (await this.#forward(route, request, peer.id));
    if (forwarded) return forwarded;
    const node = (isForwarded && request.node) || peer.id;
    const context = {
      manager,
      node,
      peer,
      source,
      instance: this.#instance(peer),
      hasQuorum: !quorum().aborted,
    };
    const result = await route.run(context, body, reference);
    return { kind: "result", value: route.response && result };
  }

  /**
   * Passes a node's request to the leader. Returns undefined if this manager should handle it after all, which
   * is just as safe: the leader is silent or unavailable, has been replaced, or does not accept this manager.
   */
  async #forward(
    route: ManagerRoute<never>,
    { body, reference }: RpcRequest,
    node: Id,
  ): Promise<RpcReply | undefined> {
    const leader = this.#deps.leader();
    if (leader === undefined) return undefined;
    const replying = leader
      .call(route, body, reference, node)
      .then((value): RpcReply => ({ kind: "result", value }));
    try {
      return await leader.waitFor(replying, () => this.#deps.leader() === leader);
    } catch (error) {
      if (isManagerUnavailable(error) || (isWeftError(error) && error.kind === "Forbidden")) return undefined;
      throw error;
    }
  }

  /** Authenticates the client, and disconnects it on failure unless renewing its certificate could help. */
  async #admit(route: ManagerRoute<never> | undefined, needsManager: boolean): Promise<TlsPeer> {
    const { manager } = this.#deps;
    const access = { isRenewal: route === managerRoutes.renew, needsManager };
    try {
      return this.#authenticate(access);
    } catch {
      // The node may have just joined, renewed or been promoted through another manager.
      if (this.#client.certificate !== undefined) await manager.catchUp();
    }
    try {
      return this.#authenticate(access);
    } catch (error) {
      if (!isWeftError(error, "CERTIFICATE_EXPIRED") && !isWeftError(error, "CERTIFICATE_REPLACED"))
        this.#refuse(error);
      throw error;
    }
  }

  /** Throws NODE_CLONED, NOT_A_MANAGER, or any error from Authority.authenticate(). */
  #authenticate({ isRenewal = false, needsManager = false } = {}): TlsPeer {
    const { authority, liveness, store } = this.#deps.manager;
    const peer = authority.authenticate(this.#client.node, this.#client.certificate, { isRenewal });
    if (liveness.isAlive(peer.id)) rejectClone(store, peer, this.#instance(peer));
    const { role, hostname } = nodeOf(store, peer.id);
    if (needsManager && role !== "manager") throw notAManager(hostname);
    return peer;
  }

  #isAuthenticated(): boolean {
    try {
      this.#authenticate();
      return true;
    } catch {
      return false; // the node gets the reason with its next request
    }
  }

  #instance(peer: TlsPeer): DaemonInstance {
    return instanceOf(this.#deps.manager.store, peer, this.#daemon, this.#client.source);
  }

  /** Streams records until the node is no longer authenticated or this manager loses quorum. */
  async #streamRecords(node: Id, known: string, stream: Duplex): Promise<void> {
    const { manager, quorum } = this.#deps;
    this.#recordStream?.destroy();
    this.#recordStream = stream;
    try {
      const signal = AbortSignal.any([closeSignal(stream), quorum()]);
      for await (const changes of manager.streams.open(node, known, signal)) {
        if (!this.#isAuthenticated()) break;
        await writeLine(stream, changes);
      }
      stream.end();
    } catch (error) {
      this.#onError(error);
      stream.destroy();
    }
  }

  #onError(error: unknown): void {
    const { manager, log, rejections } = this.#deps;
    const { node, source, certificate } = this.#client;
    if (certificate === undefined) this.#refuse(error); // an anonymous client gets one attempt
    if (!isWeftError(error) || error.kind === "Internal") log.error({ err: error, node }, "request failed");
    else if (error.kind === "Forbidden" || error.code === "QUOTA_EXCEEDED") rejections.add(source, error);
    const isLockedOut =
      isWeftError(error, "CERTIFICATE_EXPIRED") || isWeftError(error, "CERTIFICATE_REPLACED");
    if (isLockedOut && node !== undefined) manager.flagNode(node, error.message);
  }

  #refuse(error: unknown): void {
    if (this.connection.closed.aborted) return;
    this.connection.refuse(error);
    void this.#deps.manager.clock.sleep(lingerMs).then(() => this.connection.destroy());
  }
}
