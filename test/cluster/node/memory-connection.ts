import {
  clientTls,
  createSigningRequest,
  type NodeCredentials,
} from "../../../src/cluster/identity/index.ts";
import type { NodeSession } from "../../../src/cluster/manager/node-session.ts";
import type { Membership } from "../../../src/cluster/node/manager-client.ts";
import type { ManagerConnection } from "../../../src/cluster/node/node-network.ts";
import type { NodeFacts, RecordChanges } from "../../../src/cluster/protocol.ts";
import type { Id } from "../../../src/core/index.ts";
import { type Caller, MemoryLine, timeoutMs, unreachable } from "./memory-line.ts";
import type { MemoryServer } from "./memory-server.ts";

/** Who calls which manager. */
export interface Call extends Caller {
  /** The manager's address. */
  readonly address: string;
  /** Absent while the node joins. */
  readonly credentials?: NodeCredentials;
  /** Says which managers were removed from the cluster. */
  readonly isRemoved: (id: Id) => boolean;
}

/** Returns a node's connection to a manager in memory. */
export function memoryConnection(call: Call): ManagerConnection {
  return {
    records: (signal) => records(call, signal),
    assignAddresses: (network, wanted) =>
      request(call, (session) => session.assignAddresses(network, wanted)),
    status: () => request(call, (session) => session.status()),
    certifyEtcd: (signingRequest) => request(call, (session) => session.certifyEtcd(signingRequest)),
    sendLogs: (batch) => request(call, (session) => session.sendLogs(batch)),
    reportTasks: (reports) => request(call, (session) => session.reportTasks(reports)),
    update: (facts) => request(call, (session) => session.update(facts)),
    renew: (signingRequest) => request(call, (session) => session.renew(signingRequest)),
    leave: () => request(call, (session) => session.leave()),
  };
}

/** Lets a node join a cluster in memory, as joinCluster() does. */
export async function joinInMemory(call: Call, Token: string, Node: NodeFacts): Promise<Membership> {
  const { key, request: SigningRequest } = await createSigningRequest();
  return request(call, async (session, { ca }) => {
    const joined = await session.join({ Token, SigningRequest, Node });
    return {
      cluster: joined.Cluster as Id, // ids of newId()
      node: joined.Node as Id,
      credentials: { certificate: joined.Certificate, key, ca },
    };
  });
}

/** Every request goes through this function. Throws the manager's errors, those of {@link MemoryLine}, and NOT_A_MANAGER. */
async function request<T>(
  call: Call,
  work: (session: NodeSession, server: MemoryServer) => Promise<T>,
): Promise<T> {
  const line = await MemoryLine.open(call, call.address);
  let cancel = () => {};
  try {
    return await new Promise<T>((resolve, reject) => {
      cancel = call.life.timers.after(timeoutMs, () => reject(unreachable(call.address)));
      line.carry(work(shakeHands(call, line.server), line.server)).then(resolve, reject);
    });
  } finally {
    cancel();
    line.close();
  }
}

async function* records(call: Call, signal: AbortSignal): AsyncIterable<RecordChanges> {
  const ended = new AbortController();
  const end = () => ended.abort();
  const line = await MemoryLine.open(call, call.address, end);
  signal.addEventListener("abort", end);
  let stream: AsyncIterator<RecordChanges> | undefined;
  try {
    signal.throwIfAborted();
    stream = shakeHands(call, line.server).records(ended.signal)[Symbol.asyncIterator]();
    for (;;) {
      const next = await line.carry(stream.next());
      signal.throwIfAborted();
      if (next.done === true) return;
      yield next.value;
    }
  } finally {
    signal.removeEventListener("abort", end);
    end();
    line.close();
    void stream?.return?.(); // nobody waits for it, because a dead manager's stream never returns
  }
}

/** Returns the server's session for the caller. Throws NOT_A_MANAGER if the server's certificate is not that of a manager. */
function shakeHands({ host, address, credentials, isRemoved }: Call, server: MemoryServer): NodeSession {
  const refusal = clientTls({ ca: "" }, isRemoved).checkServerIdentity?.(address, server.identity);
  if (refusal !== undefined) throw refusal;
  return server.accept(host.address, credentials?.certificate);
}
