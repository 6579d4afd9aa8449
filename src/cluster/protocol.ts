import { z } from "zod";
import { TaskOutput, TaskState } from "../api/index.ts";
import { leastMtu } from "../core/index.ts";

// The nodes of a cluster are upgraded one after the other, so neighbouring versions of weft have to understand each other.
// Fields that a version does not know are ignored. A new field needs a default for nodes that do not send it.
//
// The lengths are limited, because a hostile node could otherwise fill the memory of all others.

/**
 * After this time without a sign of life, in ms, the other end of a connection counts as gone. A manager sends an empty
 * line three times as often while there is no change of records.
 */
export const silenceMs = 15_000;

/** The text of an address or a subnet. */
const AddressText = z.string().max(64);

/** What a node tells the managers about itself. */
export const NodeFacts = z.object({
  Hostname: z.string().max(64),
  /** The version of weft. */
  Version: z.string().max(64).default(""),
  /** Where the other nodes reach the node. */
  Address: AddressText,
  /** The node's VTEP: other nodes send the packets of overlay networks to this address. */
  DataAddress: AddressText,
  /** The subnets that the node reaches without a router. */
  Subnets: z.array(AddressText).max(1024),
  /** The size in bytes of the largest IP packet that travels whole between this node and every other one. Earlier versions do not tell it. */
  Mtu: z.int().min(leastMtu.ipv6).max(65_535).default(1500),
  /** The last revision of the cluster's keys that the node follows. */
  KeysRevision: z.int().min(0),
  /** The last revision of the CAs for which the node has a certificate. */
  CasRevision: z.int().min(0),
  /** Whether the node can be one of several managers. */
  HasEtcd: z.boolean().optional(),
});
export type NodeFacts = z.infer<typeof NodeFacts>;

/** How a manager is. */
export const ManagerStatus = z.object({
  HasQuorum: z.boolean(),
  /** When its records were last restored from a backup, in ms since 1970. 0 means never. */
  Restored: z.number(),
});
export type ManagerStatus = z.infer<typeof ManagerStatus>;

/** A PKCS #10 signing request, in PEM. One of createSigningRequest() has about 400 characters. */
const SigningRequest = z.string().max(2000);

/** The request of a node that wants to join a cluster. */
export const JoinRequest = z.object({
  Token: z.string(),
  SigningRequest,
  Node: NodeFacts,
});
export type JoinRequest = z.infer<typeof JoinRequest>;

/** The answer to a node that has joined. */
export const Joined = z.object({ Cluster: z.string(), Node: z.string(), Certificate: z.string() });
export type Joined = z.infer<typeof Joined>;

/** The request of a node for a new certificate. */
export const RenewRequest = z.object({ SigningRequest });
export type RenewRequest = z.infer<typeof RenewRequest>;

/** The answer to a {@link RenewRequest}. */
export const Renewed = z.object({ Certificate: z.string() });
export type Renewed = z.infer<typeof Renewed>;

/**
 * Records of the managers, by their keys. The first message of a stream has all records. The later ones have those that
 * changed; null stands for a deleted record.
 */
export const RecordChanges = z.object({
  Complete: z.boolean(),
  Records: z.record(z.string(), z.unknown()),
});
export type RecordChanges = z.infer<typeof RecordChanges>;

const IdText = z.string().regex(/^[0-9a-f]{64}$/);

/** The longest message about a task or a port, in characters. */
export const longestMessage = 500;

/** What a node says about one of its tasks. */
export const TaskReport = z.object({
  /** The task's id. */
  Task: IdText,
  State: TaskState,
  Message: z.string().max(longestMessage).default(""),
});
export type TaskReport = z.infer<typeof TaskReport>;

/** Why a node could not open a port of the routing mesh. `Service` is the id of a VirtualService. */
export const ClosedPort = z.object({ Service: IdText, Message: z.string().max(longestMessage) });
export type ClosedPort = z.infer<typeof ClosedPort>;

/** The most tasks or ports in one {@link TaskReports}. */
export const mostReports = 40;

/** What a node says about its tasks, after a change. `ClosedPorts` replaces the node's former list. */
export const TaskReports = z.object({
  Tasks: z.array(TaskReport).max(mostReports),
  ClosedPorts: z.array(ClosedPort).max(mostReports).optional(),
});
export type TaskReports = z.infer<typeof TaskReports>;

/** Lines of a task's output, for a LogRequest. `Last` says that no more lines of this task follow. */
export const LogBatch = z.object({
  Request: IdText,
  Task: IdText,
  Lines: z.array(TaskOutput.omit({ Task: true, Node: true }).strip()),
  Last: z.boolean(),
});
export type LogBatch = z.infer<typeof LogBatch>;

/** If the lines were not taken, the reader is behind, and the node sends them again later. */
export const LogReceipt = z.object({ Taken: z.boolean() });
export type LogReceipt = z.infer<typeof LogReceipt>;

/** What a node says about its addresses in one subnet of a network, and what it needs; see assignAddresses(). */
export const AddressesRequest = z.object({
  Subnet: AddressText,
  /** A node has at most 1023 endpoints in a network: a bridge has 1024 ports (BR_MAX_PORTS in net/bridge/br_private.h). */
  Kept: z.array(AddressText).max(2048),
  Chosen: z.array(AddressText).max(64),
  Count: z.int().min(0).max(64),
  /** Whether the node cannot go on without the addresses. Other nodes then have to give back their spare ones. */
  Recall: z.boolean(),
  /** The revision of the last answer that the node knows. 0 if it knows none. */
  Revision: z.int().min(0).default(0),
});
export type AddressesRequest = z.infer<typeof AddressesRequest>;

/** All addresses that the node has in the subnet from now on. */
export const Addresses = z.object({ Addresses: z.array(z.string()), Revision: z.int() });
export type Addresses = z.infer<typeof Addresses>;
