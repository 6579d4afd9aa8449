import { Connection, linesOf } from "../../api/index.ts";
import { type Clock, type Id, isWeftError, systemClock, WeftError } from "../../core/index.ts";
import { clientTls, createSigningRequest, fetchCa, type NodeCredentials } from "../identity/index.ts";
import {
  type Addresses,
  type AddressesRequest,
  type Joined,
  type LogBatch,
  type LogReceipt,
  type ManagerStatus,
  type NodeFacts,
  type RecordChanges,
  type Renewed,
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
  const joined = await answerOf<Joined>(connection, "POST", "/v1/join", {
    Token: token,
    SigningRequest: request,
    Node: facts,
  });
  const { Cluster, Node, Certificate } = joined;
  // Both are ids of newId().
  return { cluster: Cluster as Id, node: Node as Id, credentials: { certificate: Certificate, key, ca } };
}

/** A node's connection to a manager. The methods throw the errors of the manager, and those of Connection.send(). */
export class ManagerClient {
  readonly #connection: Connection;
  readonly #clock: Clock;

  /** `isRemoved` says which managers were removed from the cluster. The records have their ids: removedManagerKey(). */
  constructor(
    { host, port }: ManagerAddress,
    credentials: NodeCredentials,
    isRemoved: (id: Id) => boolean,
    clock = systemClock,
  ) {
    this.#connection = new Connection({ host, port, tls: clientTls(credentials, isRemoved) }, false);
    this.#clock = clock;
  }

  /** Returns a new certificate for the key of a signing request. */
  renew(SigningRequest: string): Promise<Renewed> {
    return answerOf(this.#connection, "POST", "/v1/certificate", { SigningRequest });
  }

  /** Returns a certificate for this manager's etcd. */
  certifyEtcd(SigningRequest: string): Promise<Renewed> {
    return answerOf(this.#connection, "POST", "/v1/etcd/certificate", { SigningRequest });
  }

  async status(): Promise<ManagerStatus> {
    try {
      return await answerOf(this.#connection, "GET", "/v1/status");
    } catch (error) {
      if (isWeftError(error) && error.kind === "NotFound") return { HasQuorum: true, Restored: 0 }; // an older weft, and so the only manager
      throw error;
    }
  }

  async update(facts: NodeFacts): Promise<void> {
    await answerOf(this.#connection, "POST", "/v1/node", facts);
  }

  async leave(): Promise<void> {
    await answerOf(this.#connection, "DELETE", "/v1/node");
  }

  async assignAddresses(network: Id, request: AddressesRequest): Promise<Addresses> {
    return answerOf(this.#connection, "POST", `/v1/networks/${network}/addresses`, request);
  }

  async reportTasks(reports: TaskReports): Promise<void> {
    await answerOf(this.#connection, "POST", "/v1/tasks", reports);
  }

  sendLogs(batch: LogBatch): Promise<LogReceipt> {
    return answerOf(this.#connection, "POST", "/v1/logs", batch);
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
      for await (const line of linesOf(chunks)) yield JSON.parse(line);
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

/** Throws MANAGER_UNREACHABLE if the manager is silent, besides the errors of Connection.send(). */
async function answerOf<T>(
  connection: Connection,
  method: "GET" | "POST" | "DELETE",
  path: string,
  body?: unknown,
): Promise<T> {
  const signal = AbortSignal.timeout(timeoutMs);
  try {
    const answer = await connection.send({ Method: method, Path: path, Body: body }, signal);
    const text = await connection.text(answer, signal);
    return text === "" ? (undefined as T) : JSON.parse(text); // only answers of type void are empty
  } catch (cause) {
    if (!isWeftError(cause, "ABORTED")) throw cause;
    const message = `the manager did not answer within ${timeoutMs / 1000} s: the request may have been carried out or not`;
    throw new WeftError("MANAGER_UNREACHABLE", message, { cause });
  }
}
