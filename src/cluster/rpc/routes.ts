import type { NodeSession } from "../manager/node-session.ts";
import {
  AddressesRequest,
  AddressesResponse,
  CopyProgress,
  Heartbeat,
  JoinRequest,
  JoinResponse,
  LastSeenNodes,
  LeaveRequest,
  ManagerStatus,
  NodeInfo,
  RenewRequest,
  RenewResponse,
  ShutdownNotice,
  shutdownNoticeBytes,
} from "../protocol.ts";
import type { ManagerRoute } from "./manager-route.ts";
import { AnswerBatch, AnswerReceipt, batchLimits } from "./question.ts";
import { heavyTokens } from "./quota.ts";

function route<Body = undefined, Result = void>(definition: ManagerRoute<NodeSession, Body, Result>) {
  return definition;
}

export const recordsPath = "/v1/records";

/** URL path a node connects to when a manager asks it to dial back. */
export const dialBackPath = "/v1/dial-backs/{reference}";

/** The RPCs that managers serve to nodes. Features add their own. */
export const managerRoutes = {
  /** Joins a node to the cluster. The join token is passed in a header. */
  join: route({
    method: "POST",
    path: "/v1/join",
    authorize: (session, head) => session.admitJoiner(head),
    body: JoinRequest,
    response: JoinResponse,
    run: (session, request) => session.join(request),
  }),
  /** Returns a new certificate for the node. */
  renew: route({
    method: "POST",
    path: "/v1/certificate",
    authorize: (session, head) => session.admitNode(head, { tokens: heavyTokens, anyKey: true }),
    body: RenewRequest,
    response: RenewResponse,
    run: (session, { SigningRequest }) => session.renew(SigningRequest),
  }),
  /** Issues a certificate for a manager's etcd member. */
  certifyEtcd: route({
    method: "POST",
    path: "/v1/etcd/certificate",
    authorize: (session, head) => session.admitManager(head),
    body: RenewRequest,
    response: RenewResponse,
    run: (session, { SigningRequest }) => session.certifyEtcd(SigningRequest),
  }),
  /** Records a new manager's etcd replication progress. */
  copyProgress: route({
    method: "POST",
    path: "/v1/etcd/progress",
    isFrequent: true,
    authorize: (session, head) => session.admitManager(head),
    body: CopyProgress,
    run: (session, { Revision }) => session.copyProgress(Revision),
  }),
  /** Reports whether this manager has quorum and when the cluster was last restored. */
  status: route({
    method: "GET",
    path: "/v1/status",
    response: ManagerStatus,
    run: (session) => session.status(),
  }),
  update: route({
    method: "POST",
    path: "/v1/node",
    body: NodeInfo,
    run: (session, info) => session.update(info),
  }),
  /** Records a heartbeat, including the node's applied revisions and not-ready reason. */
  heartbeat: route({
    method: "POST",
    path: "/v1/heartbeat",
    isFrequent: true,
    authorize: (session, head) => session.admitHeartbeat(head),
    body: Heartbeat,
    bodyBytes: 8192,
    run: (session, heartbeat) => session.heartbeat(heartbeat),
  }),
  /** Records a graceful daemon shutdown. Reuses the open heartbeat connection. */
  shutdownNotice: route({
    method: "POST",
    path: "/v1/shutdown-notice",
    isFrequent: true,
    body: ShutdownNotice,
    bodyBytes: 2 * shutdownNoticeBytes,
    run: (session, shutdownNotice) => session.shutdownNotice(shutdownNotice),
  }),
  /** Tells another manager when each node was last seen. */
  lastSeen: route({
    method: "GET",
    path: "/v1/heard",
    isFrequent: true,
    authorize: (session, head) => session.admitManager(head),
    response: LastSeenNodes,
    run: (session) => session.lastSeen(),
  }),
  /** Receives one batch of a node's response to an RPC from this manager. */
  respond: route({
    method: "POST",
    path: "/v1/answers",
    body: AnswerBatch,
    bodyBytes: batchLimits.bytes,
    response: AnswerReceipt,
    run: (session, batch) => session.respond(batch),
  }),
  /** Removes the node from the cluster. */
  leave: route({
    method: "POST",
    path: "/v1/node/leave",
    body: LeaveRequest,
    run: (session, { Force }) => session.leave(Force),
  }),
  /** Allocates addresses in a network to the node. */
  assignAddresses: route({
    method: "POST",
    path: "/v1/networks/{reference}/addresses",
    authorize: (session, head) => session.admitNode(head, { tokens: 2 }),
    body: AddressesRequest,
    response: AddressesResponse,
    run: (session, request, network) => session.assignAddresses(network, request),
  }),
  /** Subscribes the node to a network in which it holds no address. */
  subscribe: route({
    method: "POST",
    path: "/v1/networks/{reference}/subscription",
    authorize: (session, head) => session.admitNode(head, { tokens: 2 }),
    run: (session, _, network) => session.subscribe(network),
  }),
  /** Signals that the node has finished reporting its addresses to this manager. */
  addressesReported: route({
    method: "POST",
    path: "/v1/addresses",
    run: (session) => session.addressesReported(),
  }),
};
