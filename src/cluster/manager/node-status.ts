import { z } from "zod";
import { NodeState, NodeStatusCode } from "../../api/index.ts";
import { deepEqual, type Id } from "../../core/index.ts";
import type { StoreReader, Transaction } from "../../store/index.ts";
import { recordOf } from "../../store/index.ts";
import { type AnyTable, ClusterTable } from "../cluster-table.ts";
import { Goodbye, Heartbeat } from "../protocol.ts";

/** Node status, derived from heartbeats and shutdown notices rather than from gossip. */
const NodeStatus = recordOf({
  state: NodeState,
  code: NodeStatusCode,
  /** Why the node is not ready or, for a ready node, its warning. */
  reason: z.string(),
  /** Set if the manager had no contact with any node, and so may itself have been partitioned. */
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

/** After a restore, a node gets no tasks or addresses until it finds the new manager. */
export const notHeardYet: NodeStatus = nodeStatus("awaiting-reconnect");

/** Timeouts after which an unresponsive node loses its tasks, in ms. */
export const LivenessTimes = recordOf({
  /** Time without a heartbeat until a node gets no new tasks, or loses all if its host is dead. */
  heartbeatTimeout: z.number(),
  /** How long a node keeps its tasks and DNS names while its host is still reachable. */
  restartGrace: z.number(),
});
export type LivenessTimes = z.infer<typeof LivenessTimes>;

/** These defaults reschedule a dead host's tasks within ten seconds. */
export const defaultTimes: LivenessTimes = { heartbeatTimeout: 8000, restartGrace: 300_000 };

/** Nodes send several heartbeats per timeout, so a few can be lost. */
export const heartbeatsPerTimeout = 6;

const ReportedRecord = Heartbeat.pick({
  KeysRevision: true,
  CasRevision: true,
  Hindrance: true,
  Warning: true,
});
type ReportedRecord = z.infer<typeof ReportedRecord>;

/** Each node's last heartbeat. Kept on managers to avoid fanning out every change. */
const reportedTable = new ClusterTable({
  name: "reported",
  schema: ReportedRecord,
  audience: "managers",
  endsWithNode: true,
});
/** Shutdown notices from daemons that stopped gracefully, kept until they restart. */
export const goodbyeTable = new ClusterTable({
  name: "goodbyes",
  schema: Goodbye,
  audience: "all nodes",
  endsWithNode: true,
});
/** The status the leader has assigned to nodes that stopped sending heartbeats. */
export const silenceTable = new ClusterTable({
  name: "silent",
  schema: NodeStatus,
  audience: "managers",
  endsWithNode: true,
});

/** The tables {@link statusOf} reads, all keyed by node ID. */
export const statusTables: readonly AnyTable[] = [reportedTable, goodbyeTable, silenceTable];

/** Returns the state reported in a node's last heartbeat. */
export function reportedBy(reader: StoreReader, node: Id): ReportedRecord {
  return reportedTable.get(reader, node) ?? { KeysRevision: 0, CasRevision: 0, Hindrance: "" };
}

/** Derives a node's status from its liveness record, shutdown notice and last heartbeat. */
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

/** Whether a node with this status is sending heartbeats. */
export function answers({ state }: NodeStatus): boolean {
  return state === "ready" || state === "unready";
}

/** Whether a heartbeat changes stored state. Most don't, and so need no transaction. */
export function isNews(reader: StoreReader, node: Id, heartbeat: Heartbeat): boolean {
  return endsGoodbye(reader, node, heartbeat) || !deepEqual(reportOf(heartbeat), reportedBy(reader, node));
}

/** Stores a heartbeat and clears any shutdown notice from an earlier daemon run. */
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
