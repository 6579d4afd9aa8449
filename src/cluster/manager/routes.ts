import type { ManagerRoute } from "../manager-route.ts";
import {
  Addresses,
  AddressesRequest,
  CopyProgress,
  Goodbye,
  goodbyeBytes,
  HeardNodes,
  Heartbeat,
  Joined,
  JoinRequest,
  LeaveRequest,
  ManagerStatus,
  NodeFacts,
  Renewed,
  RenewRequest,
} from "../protocol.ts";
import { AnswerBatch, AnswerReceipt, batchLimits } from "../questions/question.ts";
import { heavyTokens, type NodeSession } from "./node-session.ts";

function route<Body = undefined, Answer = void>(definition: ManagerRoute<NodeSession, Body, Answer>) {
  return definition;
}

/** The path of the stream of records. */
export const recordsPath = "/v1/records";

/** The path at which a node opens the connection that a manager has asked for. */
export const dialBackPath = "/v1/dial-backs/{reference}";

/** What managers answer to the nodes of the cluster. Features add their own routes. */
export const managerRoutes = {
  /** Lets a node join the cluster. The join token comes in a header. */
  join: route({
    method: "POST",
    path: "/v1/join",
    admit: (session, head) => session.admitJoiner(head),
    body: JoinRequest,
    answer: Joined,
    run: (session, request) => session.join(request),
  }),
  /** Returns a new certificate for the node. */
  renew: route({
    method: "POST",
    path: "/v1/certificate",
    admit: (session, head) => session.admitNode(head, { tokens: heavyTokens, anyKey: true }),
    body: RenewRequest,
    answer: Renewed,
    run: (session, { SigningRequest }) => session.renew(SigningRequest),
  }),
  /** Returns a certificate for the etcd of a node that is a manager. */
  certifyEtcd: route({
    method: "POST",
    path: "/v1/etcd/certificate",
    admit: (session, head) => session.admitManager(head),
    body: RenewRequest,
    answer: Renewed,
    run: (session, { SigningRequest }) => session.certifyEtcd(SigningRequest),
  }),
  /** Takes a new manager's word on how far its etcd is. */
  copyProgress: route({
    method: "POST",
    path: "/v1/etcd/progress",
    isFrequent: true,
    admit: (session, head) => session.admitManager(head),
    body: CopyProgress,
    run: (session, { Revision }) => session.copyProgress(Revision),
  }),
  /** Says how this manager is. */
  status: route({
    method: "GET",
    path: "/v1/status",
    answer: ManagerStatus,
    run: (session) => session.status(),
  }),
  /** Records what the node says about itself. */
  update: route({
    method: "POST",
    path: "/v1/node",
    body: NodeFacts,
    run: (session, facts) => session.update(facts),
  }),
  /** Records a node's heartbeat, with its applied revisions and its hindrance. */
  heartbeat: route({
    method: "POST",
    path: "/v1/heartbeat",
    isFrequent: true,
    admit: (session, head) => session.admitHeartbeat(head),
    body: Heartbeat,
    bodyBytes: 8192,
    run: (session, heartbeat) => session.heartbeat(heartbeat),
  }),
  /** Records that the node's daemon ends in order. It takes the connection of the heartbeats, which is open already. */
  goodbye: route({
    method: "POST",
    path: "/v1/goodbye",
    isFrequent: true,
    body: Goodbye,
    bodyBytes: 2 * goodbyeBytes,
    run: (session, goodbye) => session.goodbye(goodbye),
  }),
  /** Tells another manager whose heartbeats come here. */
  heard: route({
    method: "GET",
    path: "/v1/heard",
    isFrequent: true,
    admit: (session, head) => session.admitManager(head),
    answer: HeardNodes,
    run: (session) => session.heard(),
  }),
  /** Takes a part of the node's answer to a question of this manager. */
  answer: route({
    method: "POST",
    path: "/v1/answers",
    body: AnswerBatch,
    bodyBytes: batchLimits.bytes,
    answer: AnswerReceipt,
    run: (session, batch) => session.answer(batch),
  }),
  /** Removes the node from the cluster. */
  leave: route({
    method: "POST",
    path: "/v1/node/leave",
    body: LeaveRequest,
    run: (session, { Force }) => session.leave(Force),
  }),
  /** Gives the node addresses of a network. */
  assignAddresses: route({
    method: "POST",
    path: "/v1/networks/{reference}/addresses",
    admit: (session, head) => session.admitNode(head, { tokens: 2 }),
    body: AddressesRequest,
    answer: Addresses,
    run: (session, request, network) => session.assignAddresses(network, request),
  }),
  /** Lets the node get the records of a network, although it has no address there. */
  subscribe: route({
    method: "POST",
    path: "/v1/networks/{reference}/subscription",
    admit: (session, head) => session.admitNode(head, { tokens: 2 }),
    run: (session, _, network) => session.subscribe(network),
  }),
  /** Says that this manager's records have all addresses of the node. */
  addressesTold: route({ method: "POST", path: "/v1/addresses", run: (session) => session.addressesTold() }),
};
