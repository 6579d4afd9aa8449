import assert from "node:assert/strict";
import { once } from "node:events";
import type { UpgradeHandler } from "../../../src/api/index.ts";
import {
  clientTls,
  createSigningRequest,
  type NodeCredentials,
} from "../../../src/cluster/certificates/index.ts";
import type { NodeSession } from "../../../src/cluster/manager/node-session.ts";
import { serverRoutes } from "../../../src/cluster/manager/serve-manager.ts";
import type { ManagerConnection } from "../../../src/cluster/node/node-network.ts";
import type { JoinResponse, NodeInfo, RecordChanges } from "../../../src/cluster/protocol.ts";
import type { Admission } from "../../../src/cluster/records/member-record.ts";
import { dialBackPath, managerRoutes, recordsPath } from "../../../src/cluster/rpc/routes.ts";
import type { Id } from "../../../src/core/index.ts";
import { streamPair } from "../../support/stream-pair.ts";
import { isInTunnel } from "../wireguard/memory-wireguard.ts";
import type { MemoryServer } from "./memory-server.ts";
import { type Caller, MemorySocket, timeoutMs, unreachable } from "./memory-socket.ts";

/** The caller and target of a manager RPC. */
export interface ManagerCall extends Caller {
  /** The manager's address. */
  readonly address: string;
  /** Absent until the node has joined. */
  readonly credentials?: NodeCredentials;
  readonly daemon?: string;
  /** Whether a manager has been removed from the cluster. */
  readonly isRemoved: (id: Id) => boolean;
}

export function memoryConnection(call: ManagerCall): ManagerConnection {
  return {
    records: (signal, Known = "") => records(call, signal, Known),
    async dialBack(reference) {
      const sent = { method: "POST", path: dialBackPath, reference, token: call.daemon ?? "" };
      const upgrade = await request<UpgradeHandler>(call, sent);
      const [nodeEnd, managerEnd] = streamPair();
      upgrade.take(managerEnd);
      return nodeEnd;
    },
    call: (route, body, reference = "") =>
      request(
        call,
        { ...route, body, reference, token: call.daemon ?? "" },
        route.isFrequent ? heartbeatMs : timeoutMs,
      ),
  };
}

/** The in-memory equivalent of `joinCluster`. */
export async function joinInMemory(call: ManagerCall, token: string, Node: NodeInfo): Promise<Admission> {
  const { key, request: SigningRequest } = await createSigningRequest();
  const joined = await request<JoinResponse>(call, {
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
const heartbeatMs = 3000;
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
 * Sends a request with a timeout. Throws the manager's error, a {@link MemorySocket} error, or NOT_A_MANAGER.
 */
function request<T>(call: ManagerCall, sent: Request, limitMs = timeoutMs): Promise<T> {
  return new Promise<T>((resolve, reject) => {
    const cancel = call.life.timers.after(limitMs, () => reject(unreachable(call.address)));
    send<T>(call, sent).then(resolve, reject).finally(cancel);
  });
}

async function send<T>(call: ManagerCall, sent: Request): Promise<T> {
  const line = await MemorySocket.open(call, call.address);
  try {
    const response = answer<T>(handshake(call, line.server), sent);
    return await line.deliver(response.then((result) => observe(call, line, sent, result)));
  } finally {
    line.close();
  }
}

async function* records(call: ManagerCall, signal: AbortSignal, Known: string): AsyncIterable<RecordChanges> {
  const ended = new AbortController();
  const end = () => ended.abort();
  const line = await MemorySocket.open(call, call.address, end);
  signal.addEventListener("abort", end);
  // Aborting closes the stream immediately, even if the manager's host is unresponsive.
  const aborted = once(signal, "abort").then(() => ({ done: true }) as const);
  let stream: AsyncIterator<RecordChanges> | undefined;
  try {
    signal.throwIfAborted();
    const opened = answer<AsyncIterable<RecordChanges>>(handshake(call, line.server), {
      method: "POST",
      path: recordsPath,
      body: { Known },
      token: call.daemon ?? "",
      signal: ended.signal,
    });
    stream = (await line.deliver(opened))[Symbol.asyncIterator]();
    for (;;) {
      const next = await Promise.race([line.deliver(stream.next()), aborted]);
      signal.throwIfAborted();
      if (next.done === true) return;
      yield observe(call, line, { method: "POST", path: recordsPath }, next.value);
    }
  } finally {
    signal.removeEventListener("abort", end);
    end();
    line.close();
    void stream?.return?.(); // not awaited, because a dead manager's stream never returns
  }
}

/** Emits a response to `cluster.exchanges` and returns it. */
function observe<T>(
  { cluster, host }: ManagerCall,
  { target }: MemorySocket,
  { method, path, body }: Request,
  answer: T,
): T {
  cluster.exchanges.emit({ caller: host, manager: target, operation: `${method} ${path}`, body, answer });
  return answer;
}

/** Simulates the TLS handshake. Throws NOT_A_MANAGER if the server has no manager certificate. */
function handshake(
  { cluster, host, address, credentials, isRemoved }: ManagerCall,
  server: MemoryServer,
): NodeSession {
  const error = clientTls({ ca: "" }, isRemoved).checkServerIdentity?.(address, server.identity);
  if (error !== undefined) throw error;
  const source = isInTunnel(address)
    ? cluster.sourceOf(host, address)
    : cluster.wireguard.outerAddressOf(host);
  return server.accept(source, credentials?.certificate);
}
