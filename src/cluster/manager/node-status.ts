import { z } from "zod";
import { NodeState, NodeStatusCode } from "../../api/index.ts";
import { deepEqual, type Id } from "../../core/index.ts";
import type { StoreReader, Transaction } from "../../store/index.ts";
import { recordOf } from "../../store/index.ts";
import { type AnyTable, ClusterTable } from "../cluster-table.ts";
import { Goodbye, Heartbeat } from "../protocol.ts";

/** How a node is. It follows from the node's own words to a manager, and from their absence. Gossip has no part in it. */
const NodeStatus = recordOf({
  state: NodeState,
  code: NodeStatusCode,
  /** Why the node is not ready, or the warning of a node that is. */
  reason: z.string(),
  /** Set if the manager heard nobody at that time. Then the manager itself may have been cut off. */
  isDoubtful: z.literal(true).optional(),
});
export type NodeStatus = z.infer<typeof NodeStatus>;

const statuses: Readonly<Record<NodeStatusCode, readonly [state: NodeState, reason: string]>> = {
  ready: ["ready", ""],
  unready: ["unready", ""],
  shutdown: ["down", "its host has shut down"],
  "daemon-stopped": ["away", "its daemon was stopped, and its containers go on"],
  "awaiting-reconnect": ["disconnected", "it has not yet reached the manager that has restored the cluster"],
  "manager-isolated": ["disconnected", "the manager hears no node, and may be cut off itself"],
  "daemon-exited": ["disconnected", "its daemon has ended, and no manager has heard why"],
  "no-heartbeat": ["disconnected", "its daemon runs, but no manager hears it"],
  "host-unreachable": ["down", "its host does not answer"],
  "daemon-crashed": ["down", "its daemon has ended without a word"],
  "grace-expired": ["down", "its daemon has not returned in time"],
  removed: ["down", "it was removed"],
};

/** Builds a status from its code. `reported` is the node's own warning or not-ready reason. */
export function nodeStatus(code: NodeStatusCode, reported?: string): NodeStatus {
  const [state, reason] = statuses[code];
  return { state, code, reason: reported ?? reason };
}

/** A node needs some seconds to find a restored manager. Until then it can get neither tasks nor addresses. */
export const notHeardYet: NodeStatus = nodeStatus("awaiting-reconnect");

/** The times after which a silent node loses its tasks, in ms. */
export const LivenessTimes = recordOf({
  /** Without a heartbeat for so long, a node gets no new tasks. If its host is dead, it loses its running tasks too. */
  heartbeatTimeout: z.number(),
  /** While its host answers, a node keeps its running tasks and its names for so long. */
  restartGrace: z.number(),
});
export type LivenessTimes = z.infer<typeof LivenessTimes>;

/** With these times, a dead host's tasks run elsewhere within ten seconds. */
export const defaultTimes: LivenessTimes = { heartbeatTimeout: 8000, restartGrace: 300_000 };

/** A node sends so many heartbeats within the timeout, so that some may get lost. */
export const heartbeatsPerTimeout = 6;

const ReportedRecord = Heartbeat.pick({
  KeysRevision: true,
  CasRevision: true,
  Hindrance: true,
  Warning: true,
});
type ReportedRecord = z.infer<typeof ReportedRecord>;

/** What each node's last heartbeat said. If all nodes got it, each change would reach each node. */
const reportedTable = new ClusterTable({
  name: "reported",
  schema: ReportedRecord,
  audience: "managers",
  endsWithNode: true,
});
/** The last words of the nodes whose daemons have ended in order, until they return. */
export const goodbyeTable = new ClusterTable({
  name: "goodbyes",
  schema: Goodbye,
  audience: "all nodes",
  endsWithNode: true,
});
/** What the leader has found out about the nodes that send no heartbeats. */
export const silenceTable = new ClusterTable({
  name: "silent",
  schema: NodeStatus,
  audience: "managers",
  endsWithNode: true,
});

/** The tables from which {@link statusOf} reads. Their keys are the nodes' ids. */
export const statusTables: readonly AnyTable[] = [reportedTable, goodbyeTable, silenceTable];

/** Returns what a node's last heartbeat said. */
export function reportedBy(reader: StoreReader, node: Id): ReportedRecord {
  return reportedTable.get(reader, node) ?? { KeysRevision: 0, CasRevision: 0, Hindrance: "" };
}

/** Returns how a node is. */
export function statusOf(reader: StoreReader, node: Id): NodeStatus {
  const silence = silenceTable.get(reader, node);
  const goodbye = goodbyeTable.get(reader, node);
  if (goodbye?.Reason === "shutdown") return nodeStatus("shutdown");
  if (silence?.state === "down") return silence;
  if (goodbye !== undefined) return nodeStatus("daemon-stopped");
  if (silence !== undefined) return silence;
  const { Hindrance, Warning = "" } = reportedBy(reader, node);
  return Hindrance === "" ? nodeStatus("ready", Warning) : nodeStatus("unready", Hindrance);
}

/** Whether the managers hear a node with this status. */
export function answers({ state }: NodeStatus): boolean {
  return state === "ready" || state === "unready";
}

/** Whether a heartbeat changes the records. Most heartbeats do not, and cost no transaction. */
export function isNews(reader: StoreReader, node: Id, heartbeat: Heartbeat): boolean {
  return endsGoodbye(reader, node, heartbeat) || !deepEqual(reportOf(heartbeat), reportedBy(reader, node));
}

/** Records what a heartbeat says about its node. */
export function recordHeartbeat(transaction: Transaction, node: Id, heartbeat: Heartbeat): void {
  if (endsGoodbye(transaction, node, heartbeat)) goodbyeTable.delete(transaction, node);
  reportedTable.put(transaction, node, reportOf(heartbeat));
}

function endsGoodbye(reader: StoreReader, node: Id, { Run }: Heartbeat): boolean {
  return (goodbyeTable.get(reader, node)?.Run ?? Run) !== Run;
}

function reportOf({ KeysRevision, CasRevision, Hindrance, Warning }: Heartbeat): ReportedRecord {
  return { KeysRevision, CasRevision, Hindrance, ...(Warning && { Warning }) };
}
