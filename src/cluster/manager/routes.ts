import type { TLSSocket } from "node:tls";
import {
  type AnyRoute,
  Application,
  type HttpLog,
  routeFor,
  serveTls,
  type TlsServer,
} from "../../api/index.ts";
import { type Clock, isWeftError, parseAddress, systemClock } from "../../core/index.ts";
import { handshakeLimits, type NodeCredentials, peerOf, serverTls } from "../identity/index.ts";
import {
  Addresses,
  AddressesRequest,
  Goodbye,
  goodbyeBytes,
  HeardNodes,
  Heartbeat,
  Joined,
  JoinRequest,
  LogBatch,
  LogReceipt,
  ManagerStatus,
  NodeFacts,
  silenceMs as protocolSilenceMs,
  RecordChanges,
  Renewed,
  RenewRequest,
  TaskReports,
} from "../protocol.ts";
import { ConnectionLimits, sourceOf } from "./connection-limits.ts";
import { listenForNodes } from "./listener.ts";
import type { Manager } from "./manager.ts";
import { holderAt, homesOf } from "./node-keys.ts";
import { heavyTokens, NodeSession, sessionParts } from "./node-session.ts";
import type { WarningLog } from "./refusal-log.ts";

const route = routeFor<NodeSession>();

/** What managers answer to the nodes of the cluster. */
export const managerRoutes: readonly AnyRoute<NodeSession>[] = [
  route({
    method: "POST",
    path: "/v1/join",
    operation: "join",
    summary: "Lets a node join the cluster.",
    admit: (session, head) => session.admitJoiner(head),
    body: JoinRequest,
    answer: { kind: "json", status: 201, schema: Joined },
    run: (session, { body }) => session.join(body),
  }),
  route({
    method: "POST",
    path: "/v1/certificate",
    operation: "renew",
    summary: "Returns a new certificate for the node.",
    admit: (session, head) => session.admitNode(head, { tokens: heavyTokens, anyKey: true }),
    body: RenewRequest,
    answer: { kind: "json", status: 201, schema: Renewed },
    run: (session, { body }) => session.renew(body.SigningRequest),
  }),
  route({
    method: "POST",
    path: "/v1/etcd/certificate",
    operation: "certifyEtcd",
    summary: "Returns a certificate for the etcd of a node that is a manager.",
    admit: (session, head) => session.admitManager(head),
    body: RenewRequest,
    answer: { kind: "json", status: 201, schema: Renewed },
    run: (session, { body }) => session.certifyEtcd(body.SigningRequest),
  }),
  route({
    method: "GET",
    path: "/v1/status",
    operation: "status",
    summary: "Says how this manager is.",
    admit: (session, head) => session.admitNode(head),
    answer: { kind: "json", status: 200, schema: ManagerStatus },
    run: (session) => session.status(),
  }),
  route({
    method: "POST",
    path: "/v1/node",
    operation: "update",
    summary: "Records what the node says about itself.",
    admit: (session, head) => session.admitNode(head),
    body: NodeFacts,
    answer: { kind: "nothing" },
    run: (session, { body }) => session.update(body),
  }),
  route({
    method: "POST",
    path: "/v1/heartbeat",
    operation: "heartbeat",
    summary: "Records that the node is alive, what it has applied, and what hinders it.",
    admit: (session) => session.admitHeartbeat(),
    body: Heartbeat,
    bodyBytes: 8192,
    answer: { kind: "nothing" },
    run: (session, { body }) => session.heartbeat(body),
  }),
  route({
    method: "POST",
    path: "/v1/goodbye",
    operation: "goodbye",
    summary: "Records that the node's daemon ends in order.",
    admit: (session, head) => session.admitNode(head),
    body: Goodbye,
    bodyBytes: 2 * goodbyeBytes,
    answer: { kind: "nothing" },
    run: (session, { body }) => session.goodbye(body),
  }),
  route({
    method: "GET",
    path: "/v1/heard",
    operation: "heard",
    summary: "Tells another manager whose heartbeats come here.",
    admit: (session, head) => session.admitManager(head),
    answer: { kind: "json", status: 200, schema: HeardNodes },
    run: (session) => session.heard(),
  }),
  route({
    method: "DELETE",
    path: "/v1/node",
    operation: "leave",
    summary: "Removes the node from the cluster.",
    admit: (session, head) => session.admitNode(head),
    answer: { kind: "nothing" },
    run: (session) => session.leave(),
  }),
  route({
    method: "GET",
    path: "/v1/records",
    operation: "records",
    summary: "Returns the records that the node needs, and then each change.",
    admit: (session, head) => session.admitNode(head, { tokens: heavyTokens }),
    answer: { kind: "lines", item: RecordChanges },
    run: (session, { signal }) => session.records(signal),
  }),
  route({
    method: "POST",
    path: "/v1/networks/{network}/addresses",
    operation: "assignAddresses",
    summary: "Gives the node addresses of an overlay network.",
    admit: (session, head) => session.admitNode(head, { tokens: 2 }),
    body: AddressesRequest,
    answer: { kind: "json", status: 200, schema: Addresses },
    run: (session, { reference, body }) => session.assignAddresses(reference, body),
  }),
  route({
    method: "POST",
    path: "/v1/tasks",
    operation: "reportTasks",
    summary: "Records how the node's tasks are.",
    admit: (session, head) => session.admitNode(head),
    body: TaskReports,
    answer: { kind: "nothing" },
    run: (session, { body }) => session.reportTasks(body),
  }),
  route({
    method: "POST",
    path: "/v1/logs",
    operation: "sendLogs",
    summary: "Takes output of a task that a user has asked for.",
    admit: (session, head) => session.admitNode(head),
    body: LogBatch,
    answer: { kind: "json", status: 200, schema: LogReceipt },
    run: (session, { body }) => session.sendLogs(body),
  }),
];

/** Limits for all nodes and strangers together; see ConnectionLimits for those of each. */
const limits = {
  bodyBytes: 131_072,
  connections: 140_000, // each node keeps two open
};

/** The input of {@link serveManager}. */
export interface ManagerServerOptions {
  readonly manager: Manager;
  /** The manager's own certificate and key. */
  readonly credentials: NodeCredentials;
  /** The address to listen on. */
  readonly host: string;
  /** The TCP port; 0 for any free port. */
  readonly port: number;
  readonly log: HttpLog & WarningLog;
  readonly clock?: Clock;
  /** Returns a signal that fires when the manager has no quorum. Default: it never fires. */
  readonly quorum?: () => AbortSignal;
  /** Default: the protocol's. */
  readonly silenceMs?: number;
}

/**
 * Answers the nodes of the cluster over mutual TLS. When the manager has renewed its certificate, setTls() takes the new
 * {@link serverTls}. Throws INVALID_ADDRESS, and the errors of listenForNodes().
 */
export function serveManager(options: ManagerServerOptions): Promise<TlsServer> {
  const {
    manager,
    credentials,
    host,
    port,
    log,
    clock = systemClock,
    quorum = () => new AbortController().signal,
  } = options;
  const silenceMs = options.silenceMs ?? protocolSilenceMs;
  const parts = sessionParts(manager, clock, log, quorum);
  const connections = new ConnectionLimits(clock, () =>
    manager.nodes().flatMap(({ id, address, vtep }) => {
      const homes = homesOf(manager.records, id);
      const addresses = [address, vtep, manager.sources.get(id) ?? address, ...homes];
      return addresses.map((one) => ({ address: one, holder: holderAt(id, one, homes) }));
    }),
  );
  return serveTls({
    application: new Application(managerRoutes),
    serviceOf: (connection) =>
      new NodeSession(parts, {
        source: sourceOf(connection),
        peer: (ca) => peerOf(connection as TLSSocket, ca, clock), // the server has TLS
        onAdmitted: (holder) => connections.admit(connection, holder),
      }),
    listen: (server) => listenForNodes(server, parseAddress(host), port, silenceMs),
    accepts: (connection) => connections.accepts(connection),
    tls: serverTls(credentials),
    handshake: handshakeLimits,
    log: {
      debug: (fields, message) => log.debug(fields, message),
      // A node that has used up its quota, or a manager without a quorum, would fill the log with the same error.
      error: (fields, message) => {
        if (!isWeftError(fields.err) || fields.err.kind !== "Unavailable") log.error(fields, message);
      },
    },
    limits: { ...limits, heartbeatMs: silenceMs / 3 },
  });
}
