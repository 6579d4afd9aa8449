import { type Id, messageOf, WeftError, waitUntil } from "../../core/index.ts";
import { batchesOf, type StoreReader } from "../../core/store/index.ts";
import type { Role } from "../certificates/index.ts";
import type { Leadership } from "../etcd/election.ts";
import type { Manager } from "../manager/manager.ts";
import type { NodeRecords } from "../records/node-records.ts";
import { isResponsive } from "../records/node-status.ts";
import { etcdHostsAmong, votersAmong } from "../records/records.ts";
import type { Session } from "./session.ts";

/** Manager quorum as seen from one node. Writes require a majority of voters. */
export interface Quorum {
  /** The number of voting managers, and how many are needed for quorum. */
  readonly voters: number;
  readonly needed: number;
  /** Hostnames of unreachable voters, and of new managers that are not yet voters. */
  readonly silent: readonly string[];
  readonly joining: readonly string[];
  /** Undefined on a worker. */
  readonly leadership: Leadership | undefined;
}

/** Base timeout for a role change. */
const roleTimeoutMs = 60_000;
/** Added to the promotion timeout for each chunk of data to replicate (1,000 records or 1 MB). */
const copyChunkMs = 2000;
const pollIntervalMs = 200;
/** How long to wait for a heartbeat from a node that may have just restarted. */
const reconnectMs = 5000;

const majorityOf = (count: number) => Math.floor(count / 2) + 1;

/** Polls the managers to check quorum. Can take several seconds. */
export async function quorumOf(session: Session): Promise<Quorum> {
  const reachable = await session.managers.reachable();
  const quorum = quorumWith(session, (node) => reachable.includes(node));
  // The other managers are either slow or have just failed, which the election takes seconds to notice.
  const isLost = quorum.voters - quorum.silent.length < quorum.needed && !(await confirmQuorum(session));
  return isLost && quorum.leadership !== undefined ? { ...quorum, leadership: "no quorum" } : quorum;
}

/** Describes the quorum without asking the managers. */
export function quorumWith({ records, role }: Session, isReachable: (node: Id) => boolean): Quorum {
  const voters = votersAmong(records.nodes);
  // A busy manager can time out calling itself.
  const silent = voters.filter(({ id }) => id !== records.own?.id && !isReachable(id));
  return {
    voters: voters.length,
    needed: majorityOf(voters.length),
    silent: silent.map(({ hostname }) => hostname),
    joining: records.nodes
      .filter((node) => node.role === "manager" && !voters.includes(node))
      .map(({ hostname }) => hostname),
    leadership: records.own?.role === "manager" ? role.leadership : undefined,
  };
}

/** Whether the local manager can complete a read that requires quorum. */
async function confirmQuorum({ role: { manager, leadership } }: Session): Promise<boolean> {
  if (manager === undefined || leadership === "no quorum") return false;
  return manager.catchUp().then(
    () => true,
    () => false,
  );
}

/**
 * Promotes or demotes a node and waits for the change to finish. A failed promotion is rolled back. Throws
 * NODE_IN_USE if the cluster would lose quorum, or any error from Manager.updateNode() or
 * {@link waitForRole}. See NodeChange for `force`.
 */
export async function changeRole(
  session: Session,
  manager: Manager,
  id: Id,
  role: Role,
  force: boolean,
): Promise<void> {
  const node = manager.nodes().find((one) => one.id === id);
  if (node === undefined || node.role === role) return;
  const reachable = await session.managers.reachable();
  const others = votersAmong(manager.nodes()).filter((one) => one.id !== id);
  const silent = others.filter((one) => !reachable.includes(one.id)).map(({ hostname }) => hostname);
  const inUse = (why: string) =>
    new WeftError("NODE_IN_USE", `node ${node.hostname} cannot become a ${role}: ${why}`);
  if (role === "manager" && !(await waitForHeartbeat(session, manager, id)))
    throw inUse("it is unreachable. Start weft on that node");
  // etcd only accepts a new member while all existing members are healthy.
  if (silent.length > 0 && (role === "manager" || others.length - silent.length < majorityOf(others.length)))
    throw inUse(`cannot reach manager ${silent.join(" and ")}. Start or demote that manager first`);
  const timeoutMs = await roleTimeoutWith(manager.store);
  await manager.updateNode(id, { role, force });
  try {
    await waitForRole(session, id, role, timeoutMs);
  } catch (error) {
    if (role === "manager") await manager.updateNode(id, { role: "worker", force: true });
    throw error;
  }
}

/** Returns the role change timeout in ms, scaled to the size of the store. */
export async function roleTimeoutWith(records: StoreReader): Promise<number> {
  let chunks = 0;
  for await (const _ of batchesOf([...records.range("")])) chunks++;
  return roleTimeoutMs + (chunks - 1) * copyChunkMs;
}

function waitForHeartbeat({ clock }: Session, manager: Manager, id: Id): Promise<boolean> {
  return waitUntil(clock, { timeoutMs: reconnectMs, intervalMs: pollIntervalMs }, () =>
    isResponsive(manager.statusOf(id)),
  );
}

/**
 * Waits until a promoted node is a reachable voter, or a demoted one has left etcd. Throws NO_QUORUM after
 * `timeoutMs`.
 */
export async function waitForRole(
  { managers, records, clock, jobs }: Session,
  id: Id,
  role: Role,
  timeoutMs = roleTimeoutMs,
): Promise<void> {
  const isDone = async () => {
    const node = records.node(id);
    if (node?.role !== role) return false;
    if (role === "worker") return node.membership === undefined;
    return node.membership?.state === "voter" && (await managers.reachable()).includes(id);
  };
  if (await waitUntil(clock, { timeoutMs, intervalMs: pollIntervalMs }, isDone)) return;
  const timedOut = `the node did not become a ${role} within ${Math.round(timeoutMs / 1000)}s`;
  const broken = etcdHostsAmong(records.nodes).find(({ etcdFailure }) => etcdFailure !== undefined);
  if (broken !== undefined)
    throw new WeftError("NO_QUORUM", `${timedOut}. On node ${broken.hostname}, ${broken.etcdFailure}`);
  const { port } = records.joined.manager;
  const failing = jobs.failing().filter(({ component }) => component === "cluster");
  const reasons = failing.map(({ error }) => `: ${messageOf(error)}`).join("");
  throw new WeftError(
    "NO_QUORUM",
    `${timedOut}${reasons}. Check that all managers are up and can reach each other on TCP ports ${port} and ${port + 1}`,
  );
}

/** Returns NO_QUORUM or NOT_A_MANAGER to explain why this node has no running manager. */
export function noManagerError({ own, nodes }: NodeRecords, etcdLogTail: string): WeftError {
  if (own?.role === "manager")
    return new WeftError(
      "NO_QUORUM",
      `this manager has not had quorum since it started (etcd: ${etcdLogTail}). Run weft doctor for recovery steps`,
    );
  const managers = nodes
    .filter(({ role }) => role === "manager")
    .map(({ hostname, address }) => `${hostname} (${address})`);
  const which = managers.length === 0 ? "" : `: ${managers.join(" or ")}`;
  return new WeftError("NOT_A_MANAGER", `this node is a worker. Run this command on a manager${which}`);
}
