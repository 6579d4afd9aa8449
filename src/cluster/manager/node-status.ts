import type { NodeState } from "../../api/index.ts";
import { deepEqual, type Id } from "../../core/index.ts";
import type { StoreKey, StoreReader, Transaction } from "../../store/index.ts";
import type { Goodbye, Heartbeat } from "../protocol.ts";

/** How a node is. It follows from the node's own words to a manager, and from their absence. Gossip has no part in it. */
export interface NodeStatus {
  readonly state: NodeState;
  /** Why the node is not ready. */
  readonly reason: string;
  /** Set if the manager heard nobody at that time. Then the manager itself may have been cut off. */
  readonly isDoubtful?: true;
}

/** The times after which a silent node loses its tasks, in ms. */
export interface LivenessTimes {
  /** Without a heartbeat for so long, a node gets no new tasks. If its host is dead, it loses its running tasks too. */
  readonly heartbeatTimeout: number;
  /** While its host answers, a node keeps its running tasks and its names for so long. */
  readonly restartGrace: number;
}

/** With these times, a dead host's tasks run elsewhere within ten seconds. */
export const defaultTimes: LivenessTimes = { heartbeatTimeout: 8000, restartGrace: 300_000 };

/** A node sends so many heartbeats within the timeout, so that some may get lost. */
export const heartbeatsPerTimeout = 6;

/** What a node's last heartbeat said. Only the managers have it: if all nodes got it, each change would reach each node. */
export type ReportedRecord = Pick<Heartbeat, "KeysRevision" | "CasRevision" | "Hindrance">;

/** The folders of each node's {@link ReportedRecord}, of its {@link Goodbye} until it returns, and of its status while it is silent. */
const reportedFolder = "reported/";
export const goodbyeFolder = "goodbyes/";
export const silenceFolder = "silent/";

/** The folders from which {@link statusOf} reads. */
export const statusFolders = [reportedFolder, goodbyeFolder, silenceFolder];

/** Returns the keys of everything from which a node's status follows. */
export function statusKeys(node: Id): readonly StoreKey[] {
  return statusFolders.map((folder) => folder + node);
}

/** Returns what a node's last heartbeat said. */
export function reportedBy(reader: StoreReader, node: Id): ReportedRecord {
  const reported = reader.get(reportedFolder + node) as ReportedRecord | undefined; // recordHeartbeat() wrote it
  return reported ?? { KeysRevision: 0, CasRevision: 0, Hindrance: "" };
}

/** Returns the last words of a node whose daemon has ended in order. */
export function goodbyeOf(reader: StoreReader, node: Id): Goodbye | undefined {
  return reader.get(goodbyeFolder + node) as Goodbye | undefined; // Manager.goodbye() wrote it
}

/** Returns what the leader has recorded about a node that sends no heartbeats. */
export function silenceOf(reader: StoreReader, node: Id): NodeStatus | undefined {
  return reader.get(silenceFolder + node) as NodeStatus | undefined; // NodeWatch wrote it
}

/** Returns how a node is. */
export function statusOf(reader: StoreReader, node: Id): NodeStatus {
  const silence = silenceOf(reader, node);
  const goodbye = goodbyeOf(reader, node);
  if (goodbye?.Reason === "shutdown") return { state: "down", reason: "its host has shut down" };
  if (silence?.state === "down") return silence;
  if (goodbye !== undefined)
    return { state: "away", reason: "its daemon was stopped, and its containers go on" };
  if (silence !== undefined) return silence;
  const { Hindrance } = reportedBy(reader, node);
  return { state: Hindrance === "" ? "ready" : "unready", reason: Hindrance };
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
  if (endsGoodbye(transaction, node, heartbeat)) transaction.delete(goodbyeFolder + node);
  transaction.put(reportedFolder + node, reportOf(heartbeat));
}

function endsGoodbye(reader: StoreReader, node: Id, { Run }: Heartbeat): boolean {
  return (goodbyeOf(reader, node)?.Run ?? Run) !== Run;
}

function reportOf({ KeysRevision, CasRevision, Hindrance }: Heartbeat): ReportedRecord {
  return { KeysRevision, CasRevision, Hindrance };
}
