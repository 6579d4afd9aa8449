import type * as z from "zod";
import { linesOf } from "../../api/index.ts";
import {
  type Clock,
  compact,
  type Id,
  isWeftError,
  shortId,
  unlessAborted,
  WeftError,
  within,
} from "../../core/index.ts";
import {
  createSigningRequest,
  digestOf,
  joinIdentity,
  parseJoinToken,
  verifyPeer,
} from "../certificates/index.ts";
import {
  handshakeTimeoutMs,
  idleTimeoutMs,
  JoinResponse,
  ManagerStatus,
  type NodeInfo,
  protocolVersion,
  RecordChanges,
} from "../protocol.ts";
import type { Admission, ManagerAddress } from "../records/member-record.ts";
import { AdaptiveTimeout } from "./adaptive-timeout.ts";
import { RpcConnection, type RpcHandler, type RpcRequest } from "./connection.ts";
import { type DialOptions, type dialManager, wrongCluster } from "./dial.ts";
import type { ManagerCaller, ManagerRoute } from "./manager-route.ts";
import { notAManager } from "./manager-route.ts";

/** Bounds for the timeout of a call, which grows while the manager is slow. */
const minTimeoutMs = 10_000;
const maxTimeoutMs = 60_000;

/** How often a caller that has a fallback checks whether to keep waiting. */
const fallbackCheckMs = 250;

export interface ClientDeps {
  readonly dial: typeof dialManager;
  readonly clock: Clock;
}

export interface ManagerClientInit extends ClientDeps {
  readonly address: ManagerAddress;
  readonly member: Admission;
  /** Whether a manager was demoted or removed. */
  readonly isRemoved: (id: Id) => boolean;
  /** The daemon instance ID, which managers use to detect clones. */
  readonly daemon?: Id;
  /** The cluster's heartbeat timeout, in ms. */
  readonly heartbeatTimeout: number;
}

/** A connection to a verified manager. */
interface Link {
  readonly connection: RpcConnection;
  readonly manager: Id;
  isUsed: boolean;
}

type Sender<T> = (connection: RpcConnection, request: RpcRequest, signal: AbortSignal) => Promise<T>;

const sendCall: Sender<unknown> = (connection, request, signal) => connection.call(request, signal);

/**
 * Joins a cluster. The token's secret is sent only after the server has authenticated as one of that
 * cluster's managers. Throws INVALID_JOIN_TOKEN, JOIN_TOKEN_REJECTED, MANAGER_UNREACHABLE, RESPONSE_LOST,
 * CERTIFICATE_REJECTED, INCOMPATIBLE_PEER or NOT_A_MANAGER.
 */
export async function joinCluster(
  { dial, clock }: ClientDeps,
  address: ManagerAddress,
  Token: string,
  Node: NodeInfo,
): Promise<Admission> {
  const { caDigest } = parseJoinToken(Token);
  const { key, request: SigningRequest } = await createSigningRequest();
  const options = { ...address, identity: joinIdentity, psk: caDigest, ackTimeoutMs: minTimeoutMs };
  return withTimeout(clock, handshakeTimeoutMs, async (signal) => {
    const { socket, certificate } = await dial(options);
    const connection = new RpcConnection(socket, "node", rejectRequests);
    using cleanup = new DisposableStack();
    cleanup.defer(() => connection.destroy());
    const ca = certificate?.issuerCertificate?.toString();
    if (ca === undefined || digestOf(ca) !== caDigest) throw wrongCluster(options);
    const { id, role } = verifyPeer(certificate, ca);
    if (role !== "manager") throw notAManager(shortId(id));
    const body = { Token, SigningRequest, Node };
    const response = await connection.call({ name: "join", body, protocol: protocolVersion }, signal);
    const joined = parseResponse(JoinResponse, () => response);
    const credentials = { certificate: joined.Certificate, key, ca };
    return { cluster: joined.Cluster, node: joined.Node, psk: joined.Psk, credentials };
  });
}

/**
 * RPC client for one manager. All calls share one connection, which is opened on demand and outlives their
 * timeouts. Methods throw the errors listed for {@link ManagerCaller}.
 */
export class ManagerClient implements ManagerCaller {
  readonly #init: ManagerClientInit;
  readonly #timeout = new AdaptiveTimeout(minTimeoutMs, maxTimeoutMs);
  #link: Link | undefined;
  #connecting: Promise<Link> | undefined;
  #isClosed = false;
  #pendingCalls = 0;
  /** Whether the manager's host has stopped acknowledging data on the shared connection. */
  #isSilent = () => false;
  /** The manager's rejection of this node's protocol version, until it reports the same one. */
  #incompatibility: WeftError | undefined;

  constructor(init: ManagerClientInit) {
    this.#init = init;
  }

  /** Calls a route. A manager that forwards a request passes the `node` that it came from. */
  async call<Body, Result>(
    { name, response, isFrozen }: ManagerRoute<never, Body, Result>,
    body?: Body,
    reference?: string,
    node?: Id,
  ): Promise<Result> {
    const protocol = isFrozen ? undefined : protocolVersion;
    const result = await this.#send({ name, body, reference, node, protocol }, sendCall);
    return response === undefined ? (undefined as Result) : parseResponse(response, () => result); // routes without a schema return void
  }

  /**
   * Awaits the outcome of a call for a caller that has a fallback. Returns undefined once the manager's host is
   * silent or the caller no longer prefers it, without canceling the call.
   *
   * An overloaded manager may respond late to any request, but its kernel still acknowledges data. It therefore
   * never counts as silent, and the fallback doesn't add duplicate writes to its load.
   */
  async waitFor<T>(outcome: Promise<T>, isPreferred: () => boolean): Promise<T | undefined> {
    let result: T | undefined;
    do result = await within(this.#init.clock, fallbackCheckMs, outcome);
    while (result === undefined && isPreferred() && !this.#isSilent());
    return result;
  }

  /**
   * Yields the records missing from `Known` (see RecordsRequest), then each change. Ends if the manager loses
   * quorum or no longer accepts the node's certificate; the next call throws the reason.
   */
  async *records(signal: AbortSignal, Known = ""): AsyncIterable<RecordChanges> {
    const first = { name: "records", body: { Known }, protocol: protocolVersion };
    const opening = this.#send(first, (connection, request, timeout) => connection.open(request, timeout));
    const close = () => void opening.then((stream) => stream.destroy()).catch(() => {}); // thrown below
    signal.addEventListener("abort", close);
    try {
      for await (const line of linesOf(await unlessAborted(signal, opening)))
        yield parseResponse(RecordChanges, () => JSON.parse(line));
    } finally {
      signal.removeEventListener("abort", close);
      close();
    }
  }

  /**
   * Opens a reverse connection, over which the manager calls this node. It is a separate TCP connection, so
   * that logs and exec streams never delay heartbeats.
   */
  async openReverse(handle: RpcHandler): Promise<RpcConnection> {
    const { clock, daemon } = this.#init;
    const timeouts = { ackTimeoutMs: idleTimeoutMs, keepAliveMs: idleTimeoutMs / 3 };
    const { connection } = await this.#dial(timeouts, handle);
    try {
      await withTimeout(clock, maxTimeoutMs, (signal) =>
        connection.call({ name: "reverse", daemon, protocol: protocolVersion }, signal),
      );
      return connection;
    } catch (error) {
      connection.destroy();
      throw error;
    }
  }

  /** Closes the connection once pending calls and the record stream have finished. */
  close(): void {
    this.#isClosed = true;
    if (this.#pendingCalls === 0) this.#link?.connection.drain();
  }

  /**
   * A manager may close the connection when it rejects a protocol version, and the heartbeats on it would fail too. So
   * after a rejection, only frozen requests are sent until the manager has been upgraded.
   */
  async #send<T>(request: RpcRequest, send: Sender<T>): Promise<T> {
    const rejection = this.#incompatibility;
    if (rejection !== undefined && request.protocol !== undefined) {
      const status = await this.#transmit({ name: "status" }, sendCall);
      if (parseResponse(ManagerStatus, () => status).Protocol !== protocolVersion) throw rejection;
      this.#incompatibility = undefined;
    }
    try {
      return await this.#transmit(request, send);
    } catch (error) {
      if (isWeftError(error, "INCOMPATIBLE_PEER")) this.#incompatibility = error;
      throw error;
    }
  }

  async #transmit<T>(request: RpcRequest, send: Sender<T>): Promise<T> {
    const { clock, daemon, isRemoved } = this.#init;
    const attempt = async (link: Link, signal: AbortSignal) => {
      signal.throwIfAborted();
      if (isRemoved(link.manager)) throw notAManager(shortId(link.manager));
      const sent = link.isUsed ? request : { ...request, ...compact({ daemon }) };
      link.isUsed = true;
      return send(link.connection, sent, signal);
    };
    const started = clock.monotonic();
    this.#pendingCalls++;
    try {
      return await withTimeout(clock, this.#timeout.ms, async (signal) => {
        try {
          if (this.#link?.connection.closed.aborted === false) return await attempt(this.#link, signal);
        } catch (error) {
          if (!isWeftError(error, "RESPONSE_LOST")) throw error; // the connection may have died while idle
        }
        return attempt(await this.#connect(), signal);
      });
    } finally {
      const elapsedMs = clock.monotonic() - started;
      this.#timeout.observe(elapsedMs);
      if (elapsedMs >= maxTimeoutMs) this.#link?.connection.destroy(); // a proxy may be discarding the data
      this.#pendingCalls--;
      if (this.#isClosed) this.close();
    }
  }

  /** Opens the shared connection. The handshake continues even if every waiting call times out. */
  async #connect(): Promise<Link> {
    if (this.#link?.connection.closed.aborted === false) return this.#link;
    // After a partition, reconnecting is faster than waiting for TCP to retransmit.
    const ackTimeoutMs = Math.max(3000, (this.#init.heartbeatTimeout * 3) / 8);
    const onOpen = (isSilent: () => boolean) => {
      this.#isSilent = isSilent;
    };
    this.#connecting ??= this.#dial({ ackTimeoutMs, onOpen }, rejectRequests);
    try {
      this.#link = await this.#connecting;
      return this.#link;
    } finally {
      this.#connecting = undefined;
      if (this.#isClosed) this.close();
    }
  }

  async #dial(
    options: Pick<DialOptions, "ackTimeoutMs" | "keepAliveMs" | "onOpen">,
    handle: RpcHandler,
  ): Promise<Link> {
    const { dial, address, member, isRemoved } = this.#init;
    const { node: identity, psk, credentials } = member;
    const { socket, certificate } = await dial({ ...address, ...options, identity, psk, credentials });
    try {
      const { id, role } = verifyPeer(certificate, credentials.ca);
      if (role !== "manager" || isRemoved(id)) throw notAManager(shortId(id));
      const connection = new RpcConnection(socket, "node", (request, bytes) =>
        isRemoved(id) ? Promise.reject(notAManager(shortId(id))) : handle(request, bytes),
      );
      return { connection, manager: id, isUsed: false };
    } catch (error) {
      socket.destroy();
      throw error;
    }
  }
}

/** Runs `work`. After `ms`, aborts its signal and throws MANAGER_UNREACHABLE. */
async function withTimeout<T>(
  clock: Clock,
  ms: number,
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const timeout = new AbortController();
  const done = await within(
    clock,
    ms,
    work(timeout.signal).then((result) => ({ result })),
  );
  if (done !== undefined) return done.result;
  timeout.abort();
  throw new WeftError(
    "MANAGER_UNREACHABLE",
    `the manager did not respond within ${Math.round(ms / 1000)}s. The request may still have been applied`,
  );
}

const rejectRequests: RpcHandler = () =>
  Promise.reject(new WeftError("ROUTE_NOT_FOUND", "only reverse connections accept requests"));

/** Reads and validates a response. Throws INVALID_RESPONSE without the cause, which could contain secrets. */
function parseResponse<T>(schema: z.ZodType<T>, read: () => unknown): T {
  try {
    return schema.parse(read());
  } catch {
    throw new WeftError(
      "INVALID_RESPONSE",
      "cannot parse the manager's response. Check that this node and the manager run the same weft version",
    );
  }
}
