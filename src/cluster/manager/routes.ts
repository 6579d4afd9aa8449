import type { TLSSocket } from "node:tls";
import { Application, type HttpLog, routeFor, serveTls, type TlsServer } from "../../api/index.ts";
import { type Clock, parseAddress, systemClock } from "../../core/index.ts";
import { type NodeCredentials, serverTls } from "../identity/index.ts";
import {
  Addresses,
  AddressesRequest,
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
import { listenForNodes } from "./listener.ts";
import type { Manager } from "./manager.ts";
import { NodeSession } from "./node-session.ts";
import { RefusalLog, type WarningLog } from "./refusal-log.ts";

const route = routeFor<NodeSession>();

/** What managers answer to the nodes of the cluster. */
const managerApplication = new Application<NodeSession>([
  route({
    method: "POST",
    path: "/v1/join",
    operation: "join",
    summary: "Lets a node join the cluster.",
    body: JoinRequest,
    answer: { kind: "json", status: 201, schema: Joined },
    run: (session, { body }) => session.join(body),
  }),
  route({
    method: "POST",
    path: "/v1/certificate",
    operation: "renew",
    summary: "Returns a new certificate for the node.",
    body: RenewRequest,
    answer: { kind: "json", status: 201, schema: Renewed },
    run: (session, { body }) => session.renew(body.SigningRequest),
  }),
  route({
    method: "POST",
    path: "/v1/etcd/certificate",
    operation: "certifyEtcd",
    summary: "Returns a certificate for the etcd of a node that is a manager.",
    body: RenewRequest,
    answer: { kind: "json", status: 201, schema: Renewed },
    run: (session, { body }) => session.certifyEtcd(body.SigningRequest),
  }),
  route({
    method: "GET",
    path: "/v1/status",
    operation: "status",
    summary: "Says how this manager is.",
    answer: { kind: "json", status: 200, schema: ManagerStatus },
    run: (session) => session.status(),
  }),
  route({
    method: "POST",
    path: "/v1/node",
    operation: "update",
    summary: "Records what the node says about itself.",
    body: NodeFacts,
    answer: { kind: "nothing" },
    run: (session, { body }) => session.update(body),
  }),
  route({
    method: "DELETE",
    path: "/v1/node",
    operation: "leave",
    summary: "Removes the node from the cluster.",
    answer: { kind: "nothing" },
    run: (session) => session.leave(),
  }),
  route({
    method: "GET",
    path: "/v1/records",
    operation: "records",
    summary: "Returns the records that the node needs, and then each change.",
    answer: { kind: "lines", item: RecordChanges },
    run: (session, { signal }) => session.records(signal),
  }),
  route({
    method: "POST",
    path: "/v1/networks/{network}/addresses",
    operation: "assignAddresses",
    summary: "Gives the node addresses of an overlay network.",
    body: AddressesRequest,
    answer: { kind: "json", status: 200, schema: Addresses },
    run: (session, { reference, body }) => session.assignAddresses(reference, body),
  }),
  route({
    method: "POST",
    path: "/v1/tasks",
    operation: "reportTasks",
    summary: "Records how the node's tasks are.",
    body: TaskReports,
    answer: { kind: "nothing" },
    run: (session, { body }) => session.reportTasks(body),
  }),
  route({
    method: "POST",
    path: "/v1/logs",
    operation: "sendLogs",
    summary: "Takes output of a task that a user has asked for.",
    body: LogBatch,
    answer: { kind: "json", status: 200, schema: LogReceipt },
    run: (session, { body }) => session.sendLogs(body),
  }),
]);

/** Limits for all nodes and strangers together; see listenForNodes() for those of each. */
const limits = {
  bodyBytes: 131_072,
  connections: 100_000, // each of up to 65,535 nodes keeps one open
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
  const parts = { manager, clock, quorum, refusals: new RefusalLog(log, clock) };
  return serveTls({
    application: managerApplication,
    serviceOf: (connection) => new NodeSession(parts, connection as TLSSocket), // the server has TLS
    listen: (server) => listenForNodes(server, parseAddress(host), port, silenceMs),
    tls: serverTls(credentials),
    log,
    limits: { ...limits, heartbeatMs: silenceMs / 3 },
  });
}
