import assert from "node:assert/strict";
import { once } from "node:events";
import type { Upgrade } from "../../../src/api/index.ts";
import {
  clientTls,
  createSigningRequest,
  type NodeCredentials,
} from "../../../src/cluster/identity/index.ts";
import type { NodeSession } from "../../../src/cluster/manager/node-session.ts";
import { dialBackPath, managerRoutes, recordsPath } from "../../../src/cluster/manager/routes.ts";
import { serverRoutes } from "../../../src/cluster/manager/serve-manager.ts";
import type { Admission } from "../../../src/cluster/node/member-record.ts";
import type { ManagerConnection } from "../../../src/cluster/node/node-network.ts";
import type { Joined, NodeFacts, RecordChanges } from "../../../src/cluster/protocol.ts";
import type { Id } from "../../../src/core/index.ts";
import { streamPair } from "../../stream-pair.ts";
import { isInTunnel } from "../wireguard/memory-wireguard.ts";
import { type Caller, MemoryLine, timeoutMs, unreachable } from "./memory-line.ts";
import type { MemoryServer } from "./memory-server.ts";

/** The caller and target of a manager RPC. */
export interface Call extends Caller {
  /** The manager's address. */
  readonly address: string;
  /** Absent until the node has joined. */
  readonly credentials?: NodeCredentials;
  readonly daemon?: string;
  /** Whether a manager has been removed from the cluster. */
  readonly isRemoved: (id: Id) => boolean;
}

/** Returns an in-memory connection from a node to a manager. */
export function memoryConnection(call: Call): ManagerConnection {
  return {
    records: (signal, Known = "") => records(call, signal, Known),
    async dialBack(reference) {
      const sent = { method: "POST", path: dialBackPath, reference, token: call.daemon ?? "" };
      const upgrade = await request<Upgrade>(call, sent);
      const [ofNode, ofManager] = streamPair();
      upgrade.take(ofManager);
      return ofNode;
    },
    call: (route, body, reference = "") =>
      request(
        call,
        { ...route, body, reference, token: call.daemon ?? "" },
        route.isFrequent ? quickMs : timeoutMs,
      ),
  };
}

/** The in-memory equivalent of `joinCluster`. */
export async function joinInMemory(call: Call, token: string, Node: NodeFacts): Promise<Admission> {
  const { key, request: SigningRequest } = await createSigningRequest();
  const joined = await request<Joined>(call, {
    ...managerRoutes.join,
    token,
    body: { SigningRequest, Node },
  });
  const ca = call.cluster.hostAt(call.address)?.server?.ca ?? "";
  return {
    cluster: joined.Cluster,
    node: joined.Node,
    credentials: { certificate: joined.Certificate, key, ca },
  };
}

interface Request {
  readonly method: string;
  readonly path: string;
  readonly reference?: string;
  readonly token?: string;
  readonly body?: unknown;
  readonly signal?: AbortSignal;
}

/** Heartbeat RPC timeout in ms. Matches `manager-client.ts`. */
const quickMs = 3000;
const never = new AbortController().signal;

/** Authorizes, validates and handles a request using the real manager route. */
async function answer<T>(
  session: NodeSession,
  { method, path, reference = "", token = "", body, signal = never }: Request,
): Promise<T> {
  const route =
    serverRoutes(session.manager.features).find((one) => one.method === method && one.path === path) ??
    assert.fail(path);
  await route.admit?.(session, { token, bodyBytes: JSON.stringify(body)?.length ?? 0 });
  return route.run(session, { reference, query: undefined, body: route.body?.parse(body), signal }) as T; // callers specify the response type
}

/**
 * Sends a request with a timeout. Throws the manager's error, a {@link MemoryLine} error, or NOT_A_MANAGER.
 */
function request<T>(call: Call, sent: Request, patienceMs = timeoutMs): Promise<T> {
  return new Promise<T>((resolve, reject) => {
    const cancel = call.life.timers.after(patienceMs, () => reject(unreachable(call.address)));
    send<T>(call, sent).then(resolve, reject).finally(cancel);
  });
}

async function send<T>(call: Call, sent: Request): Promise<T> {
  const line = await MemoryLine.open(call, call.address);
  try {
    const answered = answer<T>(shakeHands(call, line.server), sent);
    return await line.carry(answered.then((result) => shown(call, line, sent, result)));
  } finally {
    line.close();
  }
}

async function* records(call: Call, signal: AbortSignal, Known: string): AsyncIterable<RecordChanges> {
  const ended = new AbortController();
  const end = () => ended.abort();
  const line = await MemoryLine.open(call, call.address, end);
  signal.addEventListener("abort", end);
  // Aborting closes the stream immediately, even if the manager's host is unresponsive.
  const aborted = once(signal, "abort").then(() => ({ done: true }) as const);
  let stream: AsyncIterator<RecordChanges> | undefined;
  try {
    signal.throwIfAborted();
    const opened = answer<AsyncIterable<RecordChanges>>(shakeHands(call, line.server), {
      method: "POST",
      path: recordsPath,
      body: { Known },
      token: call.daemon ?? "",
      signal: ended.signal,
    });
    stream = (await line.carry(opened))[Symbol.asyncIterator]();
    for (;;) {
      const next = await Promise.race([line.carry(stream.next()), aborted]);
      signal.throwIfAborted();
      if (next.done === true) return;
      yield shown(call, line, { method: "POST", path: recordsPath }, next.value);
    }
  } finally {
    signal.removeEventListener("abort", end);
    end();
    line.close();
    void stream?.return?.(); // not awaited, because a dead manager's stream never returns
  }
}

/** Emits a response to `cluster.exchanges` and returns it. */
function shown<T>(
  { cluster, host }: Call,
  { target }: MemoryLine,
  { method, path, body }: Request,
  answer: T,
): T {
  cluster.exchanges.emit({ caller: host, manager: target, operation: `${method} ${path}`, body, answer });
  return answer;
}

/** Simulates the TLS handshake. Throws NOT_A_MANAGER if the server has no manager certificate. */
function shakeHands(
  { cluster, host, address, credentials, isRemoved }: Call,
  server: MemoryServer,
): NodeSession {
  const refusal = clientTls({ ca: "" }, isRemoved).checkServerIdentity?.(address, server.identity);
  if (refusal !== undefined) throw refusal;
  const source = isInTunnel(address)
    ? cluster.sourceOf(host, address)
    : cluster.wireguard.outerAddressOf(host);
  return server.accept(source, credentials?.certificate);
}
