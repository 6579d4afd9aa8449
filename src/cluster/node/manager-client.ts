import { z } from "zod";
import { type ApiRequest, Connection, linesOf } from "../../api/index.ts";
import {
  type Clock,
  type Id,
  isWeftError,
  parseForeignJson,
  systemClock,
  WeftError,
} from "../../core/index.ts";
import { clientTls, createSigningRequest, fetchCa, type NodeCredentials } from "../identity/index.ts";
import {
  Addresses,
  type AddressesRequest,
  type Goodbye,
  HeardNodes,
  type Heartbeat,
  Joined,
  type LogBatch,
  LogReceipt,
  ManagerStatus,
  type NodeFacts,
  RecordChanges,
  Renewed,
  silenceMs,
  type TaskReports,
} from "../protocol.ts";

/** The address of a manager. */
export interface ManagerAddress {
  readonly host: string;
  readonly port: number;
}

/** What a node has to keep to stay in the cluster. */
export interface Membership {
  readonly cluster: Id;
  readonly node: Id;
  readonly credentials: NodeCredentials;
}

/** How long a node waits for a manager's certificate, and for each answer, in ms. */
const timeoutMs = 10_000;
/** How long a node waits on its kept connection, in ms. After a cut, a new connection is faster than TCP's next attempt. */
const quickMs = 3000;

/**
 * Lets this node join the cluster of a join token. The node sends the token only to a machine that has proved to be a
 * manager of this cluster. Throws INVALID_JOIN_TOKEN, JOIN_TOKEN_REFUSED, MANAGER_UNREACHABLE, CERTIFICATE_REFUSED and
 * NOT_A_MANAGER.
 */
export async function joinCluster(
  { host, port }: ManagerAddress,
  token: string,
  facts: NodeFacts,
): Promise<Membership> {
  const ca = await fetchCa(token, host, port, AbortSignal.timeout(timeoutMs));
  const { key, request } = await createSigningRequest();
  const isRemoved = () => false; // this node knows no other nodes yet
  const connection = new Connection({ host, port, tls: clientTls({ ca }, isRemoved) }, false);
  const joining = { ...post("/v1/join", { SigningRequest: request, Node: facts }), token };
  const { Cluster, Node, Certificate } = await answerOf(connection, joining, Joined);
  return { cluster: Cluster, node: Node, credentials: { certificate: Certificate, key, ca } };
}

/** A node's connection to a manager. The methods throw the errors of the manager, and those of Connection.send(). */
export class ManagerClient {
  readonly #connection: Connection;
  /** For the requests that come every second. A TLS handshake for each would cost the manager too much. */
  readonly #kept: Connection;
  readonly #clock: Clock;

  /** `isRemoved` says which managers were removed from the cluster. The records have their ids: removedManagerKey(). */
  constructor(
    { host, port }: ManagerAddress,
    credentials: NodeCredentials,
    isRemoved: (id: Id) => boolean,
    clock = systemClock,
  ) {
    const server = { host, port, tls: clientTls(credentials, isRemoved) };
    this.#connection = new Connection(server, false);
    this.#kept = new Connection(server, true);
    this.#clock = clock;
  }

  /** Returns a new certificate for the key of a signing request. */
  renew(SigningRequest: string): Promise<Renewed> {
    return answerOf(this.#connection, post("/v1/certificate", { SigningRequest }), Renewed);
  }

  /** Returns a certificate for this manager's etcd. */
  certifyEtcd(SigningRequest: string): Promise<Renewed> {
    return answerOf(this.#connection, post("/v1/etcd/certificate", { SigningRequest }), Renewed);
  }

  status(): Promise<ManagerStatus> {
    return answerOf(this.#connection, { Method: "GET", Path: "/v1/status" }, ManagerStatus);
  }

  heartbeat(heartbeat: Heartbeat): Promise<void> {
    return answerOf(
      this.#kept,
      { ...post("/v1/heartbeat", heartbeat), isIdempotent: true },
      Nothing,
      quickMs,
    );
  }

  goodbye(goodbye: Goodbye): Promise<void> {
    return answerOf(this.#kept, { ...post("/v1/goodbye", goodbye), isIdempotent: true }, Nothing, quickMs);
  }

  /** Returns whose heartbeats the manager gets. Only for managers. */
  heard(): Promise<HeardNodes> {
    return answerOf(this.#kept, { Method: "GET", Path: "/v1/heard" }, HeardNodes, quickMs);
  }

  update(facts: NodeFacts): Promise<void> {
    return answerOf(this.#connection, post("/v1/node", facts), Nothing);
  }

  leave(): Promise<void> {
    return answerOf(this.#connection, { Method: "DELETE", Path: "/v1/node" }, Nothing);
  }

  assignAddresses(network: Id, request: AddressesRequest): Promise<Addresses> {
    return answerOf(this.#connection, post(`/v1/networks/${network}/addresses`, request), Addresses);
  }

  reportTasks(reports: TaskReports): Promise<void> {
    return answerOf(this.#connection, post("/v1/tasks", reports), Nothing);
  }

  sendLogs(batch: LogBatch): Promise<LogReceipt> {
    return answerOf(this.#connection, post("/v1/logs", batch), LogReceipt);
  }

  /**
   * Yields all records that the node needs, and then each change. Ends when the node is removed or its certificate expires;
   * the next call gives the reason. Throws MANAGER_UNREACHABLE after {@link silenceMs} without a sign of life.
   */
  async *records(signal: AbortSignal): AsyncIterable<RecordChanges> {
    const end = new AbortController();
    const either = AbortSignal.any([signal, end.signal]);
    try {
      const request = { Method: "GET", Path: "/v1/records" } as const;
      const answer = await this.#inTime(this.#connection.send(request, either));
      const chunks = this.#heard(this.#connection.chunks(answer, either));
      for await (const line of linesOf(chunks)) yield read(line, RecordChanges);
    } finally {
      end.abort();
    }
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

/** The answer to a request that only has to succeed. */
const Nothing = z.void();

function post(Path: string, Body: unknown): ApiRequest {
  return { Method: "POST", Path, Body };
}

/** Throws MANAGER_UNREACHABLE if the manager is silent for `patienceMs`, besides the errors of Connection.send() and {@link read}. */
async function answerOf<T>(
  connection: Connection,
  request: ApiRequest,
  schema: z.ZodType<T>,
  patienceMs = timeoutMs,
): Promise<T> {
  const signal = AbortSignal.timeout(patienceMs);
  try {
    return read(await connection.text(await connection.send(request, signal), signal), schema);
  } catch (cause) {
    if (!isWeftError(cause, "ABORTED")) throw cause;
    const message = `the manager did not answer within ${patienceMs / 1000} s: the request may have been carried out or not`;
    throw new WeftError("MANAGER_UNREACHABLE", message, { cause });
  }
}

/** Throws BAD_ANSWER. The error has no cause, because the cause would quote the answer, which may have secrets. */
function read<T>(text: string, schema: z.ZodType<T>): T {
  try {
    return schema.parse(text === "" ? undefined : parseForeignJson(text));
  } catch {
    throw new WeftError(
      "BAD_ANSWER",
      "this node cannot read the manager's answer: see whether both have the same version of weft",
    );
  }
}
