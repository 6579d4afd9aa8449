import type { Duplex } from "node:stream";
import type { z } from "zod";
import { type ApiRequest, Connection, linesOf } from "../../api/index.ts";
import {
  type Clock,
  compact,
  type Id,
  isWeftError,
  parseForeignJson,
  systemClock,
  WeftError,
} from "../../core/index.ts";
import { clientTls, createSigningRequest, fetchCa, type NodeCredentials } from "../identity/index.ts";
import { dialBackPath, managerRoutes, recordsPath } from "../manager/routes.ts";
import type { ManagerCaller, ManagerRoute } from "../manager-route.ts";
import { Joined, type NodeFacts, RecordChanges, silenceMs } from "../protocol.ts";
import type { Admission, ManagerAddress } from "./member-record.ts";

/** How long a node waits for a manager's certificate, and for each answer, in ms. */
const timeoutMs = 10_000;

/** How a node's daemon speaks to the managers. */
export interface ClientSettings {
  /** The id by which managers tell a node from its clone. */
  readonly daemon: string;
  /** The cluster's setting, in ms. */
  readonly heartbeatTimeout: number;
}

/**
 * Returns how long a node waits on its kept connection, in ms. After a cut, a new connection is faster than TCP's next attempt. But a
 * manager of thousands of nodes can be slow, and thousands of new connections would make it slower. Such a cluster has a longer timeout.
 */
function patienceFor(heartbeatTimeout: number): number {
  return Math.min(Math.max(3000, (heartbeatTimeout * 3) / 8), 30_000);
}

/**
 * Lets this node join the cluster of a join token. The node sends the token only to a machine that has proved to be a
 * manager of this cluster. Throws INVALID_JOIN_TOKEN, JOIN_TOKEN_REJECTED, MANAGER_UNREACHABLE, CERTIFICATE_REJECTED and
 * NOT_A_MANAGER.
 */
export async function joinCluster(
  { host, port }: ManagerAddress,
  token: string,
  facts: NodeFacts,
): Promise<Admission> {
  const ca = await fetchCa(token, host, port, AbortSignal.timeout(timeoutMs));
  const { key, request } = await createSigningRequest();
  const isRemoved = () => false; // this node knows no other nodes yet
  const connection = new Connection({ host, port, tls: clientTls({ ca }, isRemoved) }, false);
  const joining = { ...requestOf(managerRoutes.join, { SigningRequest: request, Node: facts }), token };
  const { Cluster, Node, Certificate } = await answerOf(connection, joining, Joined);
  return { cluster: Cluster, node: Node, credentials: { certificate: Certificate, key, ca } };
}

/** A node's connection to a manager. The methods throw the errors of the manager, and those of Connection.send(). */
export class ManagerClient implements ManagerCaller {
  readonly #connection: Connection;
  /** For the requests that come every second. A TLS handshake for each would cost the manager too much. */
  readonly #kept: Connection;
  readonly #clock: Clock;
  readonly #daemon: string;
  readonly #patienceMs: number;

  /** `isRemoved` says which managers were removed from the cluster. */
  constructor(
    { host, port }: ManagerAddress,
    credentials: NodeCredentials,
    isRemoved: (id: Id) => boolean,
    clock = systemClock,
    { daemon, heartbeatTimeout }: ClientSettings = { daemon: "", heartbeatTimeout: 0 },
  ) {
    const server = { host, port, tls: clientTls(credentials, isRemoved) };
    this.#connection = new Connection(server, false);
    this.#kept = new Connection(server, true);
    this.#clock = clock;
    this.#daemon = daemon;
    this.#patienceMs = patienceFor(heartbeatTimeout);
  }

  call<Body, Answer>(route: ManagerRoute<never, Body, Answer>, body?: Body, reference = ""): Promise<Answer> {
    const request = { ...requestOf(route, body, reference), token: this.#daemon };
    if (!route.isFrequent) return answerOf(this.#connection, request, route.answer);
    return answerOf(this.#kept, { ...request, isIdempotent: true }, route.answer, this.#patienceMs);
  }

  /**
   * Yields the records that the node lacks, and then each change. `Known` is as in RecordsRequest. Ends when the node is removed or its certificate expires;
   * the next call gives the reason. Throws MANAGER_UNREACHABLE after {@link silenceMs} without a sign of life.
   */
  async *records(signal: AbortSignal, Known = ""): AsyncIterable<RecordChanges> {
    const end = new AbortController();
    const either = AbortSignal.any([signal, end.signal]);
    try {
      const request = { Method: "POST", Path: recordsPath, Body: { Known }, token: this.#daemon } as const;
      const answer = await this.#inTime(this.#connection.send(request, either));
      const chunks = this.#heard(this.#connection.chunks(answer, either));
      for await (const line of linesOf(chunks)) yield read(line, RecordChanges);
    } finally {
      end.abort();
    }
  }

  /** Opens the connection that the manager has asked for with `ticket`. */
  async dialBack(ticket: string, signal: AbortSignal): Promise<Duplex> {
    const Path = dialBackPath.replace("{reference}", ticket);
    return (await this.#connection.upgrade({ Method: "POST", Path, token: this.#daemon }, signal)).connection;
  }

  /** Yields the chunks of an answer. An empty line is a chunk too, so the manager is heard even without a change. */
  async *#heard(chunks: AsyncGenerator<Buffer>): AsyncGenerator<Buffer> {
    for (;;) {
      const next = await this.#inTime(chunks.next());
      if (next.done === true) return;
      yield next.value;
    }
  }

  async #inTime<T>(sign: Promise<T>): Promise<T> {
    const settled = new AbortController();
    const silence = this.#clock.sleep(silenceMs, settled.signal).then(() => {
      throw new WeftError("MANAGER_UNREACHABLE", `the manager was silent for ${silenceMs / 1000} s`);
    });
    try {
      return await Promise.race([sign, silence]);
    } finally {
      settled.abort();
    }
  }
}

function requestOf({ method, path }: ManagerRoute<never>, Body: unknown, reference = ""): ApiRequest {
  return { Method: method, Path: path.replace("{reference}", reference), ...compact({ Body }) };
}

/** Throws MANAGER_UNREACHABLE if the manager is silent for `answerWithinMs`, besides the errors of Connection.send() and {@link read}. */
async function answerOf<T>(
  connection: Connection,
  request: ApiRequest,
  schema: z.ZodType<T> | undefined,
  answerWithinMs = timeoutMs,
): Promise<T> {
  const signal = AbortSignal.timeout(answerWithinMs);
  try {
    const text = await connection.text(await connection.send(request, signal), signal);
    return schema === undefined ? (undefined as T) : read(text, schema); // a route without a schema has the answer void
  } catch (cause) {
    if (!isWeftError(cause, "ABORTED")) throw cause;
    const message = `the manager did not answer within ${answerWithinMs / 1000} s: the request may have been carried out or not`;
    throw new WeftError("MANAGER_UNREACHABLE", message, { cause });
  }
}

/** Throws INVALID_RESPONSE. The error has no cause, because the cause would quote the answer, which may have secrets. */
function read<T>(text: string, schema: z.ZodType<T>): T {
  try {
    return schema.parse(parseForeignJson(text));
  } catch {
    throw new WeftError(
      "INVALID_RESPONSE",
      "this node cannot read the manager's answer: see whether both have the same version of weft",
    );
  }
}
