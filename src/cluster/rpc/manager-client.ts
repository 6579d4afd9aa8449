import type { Duplex } from "node:stream";
import type { z } from "zod";
import { ApiConnection, type ApiRequest, linesOf } from "../../api/index.ts";
import {
  type Clock,
  compact,
  type Id,
  isWeftError,
  parseUntrustedJson,
  systemClock,
  WeftError,
} from "../../core/index.ts";
import { clientTls, createSigningRequest, fetchCa, type NodeCredentials } from "../certificates/index.ts";
import { idleTimeoutMs, JoinResponse, type NodeInfo, RecordChanges } from "../protocol.ts";
import type { Admission, ManagerAddress } from "../records/member-record.ts";
import type { ManagerCaller, ManagerRoute } from "./manager-route.ts";
import { dialBackPath, managerRoutes, recordsPath } from "./routes.ts";

/** Timeout for fetching the CA certificate and for each RPC. */
const timeoutMs = 10_000;

export interface ClientSettings {
  /** The daemon instance ID, which managers use to detect clones. */
  readonly daemon: string;
  /** The cluster's heartbeat timeout, in ms. */
  readonly heartbeatTimeout: number;
}

/**
 * Returns the request timeout for the keep-alive connection, in ms. It is short because, after a partition,
 * reconnecting is faster than waiting for TCP to retransmit. It grows with the heartbeat timeout so that
 * reconnects don't overload the managers of a large cluster.
 */
function timeoutFor(heartbeatTimeout: number): number {
  return Math.min(Math.max(3000, (heartbeatTimeout * 3) / 8), 30_000);
}

/**
 * Joins a cluster. The token is sent only after the server has authenticated as one of that cluster's
 * managers. Throws INVALID_JOIN_TOKEN, JOIN_TOKEN_REJECTED, MANAGER_UNREACHABLE, CERTIFICATE_REJECTED or
 * NOT_A_MANAGER.
 */
export async function joinCluster(
  { host, port }: ManagerAddress,
  token: string,
  facts: NodeInfo,
): Promise<Admission> {
  const ca = await fetchCa(token, host, port, AbortSignal.timeout(timeoutMs));
  const { key, request } = await createSigningRequest();
  const isRemoved = () => false; // this node knows no other nodes yet
  const connection = new ApiConnection({ host, port, tls: clientTls({ ca }, isRemoved) }, false);
  const joining = { ...requestOf(managerRoutes.join, { SigningRequest: request, Node: facts }), token };
  const { Cluster, Node, Certificate } = await roundTrip(connection, joining, JoinResponse);
  return { cluster: Cluster, node: Node, credentials: { certificate: Certificate, key, ca } };
}

/** RPC client for one manager. Methods propagate manager and `ApiConnection.send()` errors. */
export class ManagerClient implements ManagerCaller {
  readonly #connection: ApiConnection;
  /** Keep-alive connection for frequent RPCs. Saves the manager one TLS handshake per call. */
  readonly #keepAlive: ApiConnection;
  readonly #clock: Clock;
  readonly #daemon: string;
  readonly #timeoutMs: number;

  /** `isRemoved` identifies managers that were removed from the cluster. */
  constructor(
    { host, port }: ManagerAddress,
    credentials: NodeCredentials,
    isRemoved: (id: Id) => boolean,
    clock = systemClock,
    { daemon, heartbeatTimeout }: ClientSettings = { daemon: "", heartbeatTimeout: 0 },
  ) {
    const server = { host, port, tls: clientTls(credentials, isRemoved) };
    this.#connection = new ApiConnection(server, false);
    this.#keepAlive = new ApiConnection(server, true);
    this.#clock = clock;
    this.#daemon = daemon;
    this.#timeoutMs = timeoutFor(heartbeatTimeout);
  }

  call<Body, Result>(route: ManagerRoute<never, Body, Result>, body?: Body, reference = ""): Promise<Result> {
    const request = { ...requestOf(route, body, reference), token: this.#daemon };
    if (!route.isFrequent) return roundTrip(this.#connection, request, route.response);
    return roundTrip(this.#keepAlive, { ...request, isIdempotent: true }, route.response, this.#timeoutMs);
  }

  /**
   * Yields the records missing from `Known` (see RecordsRequest), then each change. Ends if the node is
   * removed or its certificate expires; the next call throws the reason. Throws MANAGER_UNREACHABLE after
   * {@link idleTimeoutMs} without data.
   */
  async *records(signal: AbortSignal, Known = ""): AsyncIterable<RecordChanges> {
    const end = new AbortController();
    const either = AbortSignal.any([signal, end.signal]);
    try {
      const request = { Method: "POST", Path: recordsPath, Body: { Known }, token: this.#daemon } as const;
      const response = await this.#withTimeout(this.#connection.send(request, either));
      const chunks = this.#withIdleTimeout(this.#connection.chunks(response, either));
      for await (const line of linesOf(chunks)) yield parseResponse(line, RecordChanges);
    } finally {
      end.abort();
    }
  }

  /** Opens a reverse connection that the manager requested. `ticket` identifies the request. */
  async dialBack(ticket: string, signal: AbortSignal): Promise<Duplex> {
    const Path = dialBackPath.replace("{reference}", ticket);
    return (await this.#connection.upgrade({ Method: "POST", Path, token: this.#daemon }, signal)).connection;
  }

  /** Applies an idle timeout to a response. Empty keep-alive lines reset it too. */
  async *#withIdleTimeout(chunks: AsyncGenerator<Buffer>): AsyncGenerator<Buffer> {
    for (;;) {
      const next = await this.#withTimeout(chunks.next());
      if (next.done === true) return;
      yield next.value;
    }
  }

  async #withTimeout<T>(pending: Promise<T>): Promise<T> {
    const settled = new AbortController();
    const silence = this.#clock.sleep(idleTimeoutMs, settled.signal).then(() => {
      throw new WeftError("MANAGER_UNREACHABLE", `no response from the manager for ${idleTimeoutMs / 1000}s`);
    });
    try {
      return await Promise.race([pending, silence]);
    } finally {
      settled.abort();
    }
  }
}

function requestOf({ method, path }: ManagerRoute<never>, Body: unknown, reference = ""): ApiRequest {
  return { Method: method, Path: path.replace("{reference}", reference), ...compact({ Body }) };
}

/**
 * Sends a request and parses the response. Throws MANAGER_UNREACHABLE after `rpcTimeoutMs`, or any error from
 * `ApiConnection.send()` or {@link parseResponse}.
 */
async function roundTrip<T>(
  connection: ApiConnection,
  request: ApiRequest,
  schema: z.ZodType<T> | undefined,
  rpcTimeoutMs = timeoutMs,
): Promise<T> {
  const signal = AbortSignal.timeout(rpcTimeoutMs);
  try {
    const text = await connection.text(await connection.send(request, signal), signal);
    return schema === undefined ? (undefined as T) : parseResponse(text, schema); // routes without a schema return void
  } catch (cause) {
    if (!isWeftError(cause, "ABORTED")) throw cause;
    const message = `the manager did not respond within ${rpcTimeoutMs / 1000}s. The request may still have been applied`;
    throw new WeftError("MANAGER_UNREACHABLE", message, { cause });
  }
}

/** Parses a response. Throws INVALID_RESPONSE without the cause, which could contain secrets. */
function parseResponse<T>(text: string, schema: z.ZodType<T>): T {
  try {
    return schema.parse(parseUntrustedJson(text));
  } catch {
    throw new WeftError(
      "INVALID_RESPONSE",
      "cannot parse the manager's response. Check that this node and the manager run the same weft version",
    );
  }
}
