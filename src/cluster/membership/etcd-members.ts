import { deepEqual, type Id } from "../../core/index.ts";
import type { EtcdClient, Store } from "../../core/store/index.ts";
import { etcdMemberOf, type NodeRecord, nodeTable } from "../records/records.ts";
import { nodeOf } from "./nodes.ts";

/** Derives etcd's peer port from the manager port, to avoid clashing with an unrelated etcd. */
export function etcdPort(managerPort: number): number {
  return managerPort + 1;
}

/** Returns a manager's etcd peer URL. */
export function peerUrl(address: string, managerPort: number): string {
  return `https://${address.includes(":") ? `[${address}]` : address}:${etcdPort(managerPort)}`;
}

/**
 * Reconciles etcd membership with node roles. A new member stays a learner until it has caught up, so a
 * manager that never starts can't break quorum. Throws STORE if etcd rejects the next step.
 */
export async function reconcileMembers(
  store: Store,
  etcd: EtcdClient,
  leader: Id,
  managerPort: number,
): Promise<void> {
  // Reading in a transaction also ensures that the local etcd has the latest member list.
  const nodes = await store.transact((transaction) => nodeTable.list(transaction));
  const { header, members } = await etcd.call("cluster/member/list");
  const urlOf = ({ address }: NodeRecord) => peerUrl(address, managerPort);
  const record = async (node: NodeRecord, membership: NodeRecord["membership"]) => {
    if (!deepEqual(node.membership, membership))
      await store.transact((transaction) =>
        nodeTable.put(transaction, node.id, { ...nodeOf(transaction, node.id), membership }),
      );
  };

  const local = nodes.find(({ id }) => id === leader);
  if (local?.role !== "manager") return; // the next leader removes this host's member
  if (etcdMemberOf(local) === undefined) return record(local, { state: "voter", member: header.member_id }); // this host bootstrapped the cluster

  // Remove members that have no manager node, including any that a crashed leader added but never recorded.
  const isMemberOf = (node: NodeRecord, id: string) => node.role === "manager" && etcdMemberOf(node) === id;
  for (const { ID } of members)
    if (!nodes.some((node) => isMemberOf(node, ID))) await etcd.call("cluster/member/remove", { ID });

  for (const node of nodes) {
    const member = members.find(({ ID }) => isMemberOf(node, ID));
    if (member === undefined) await record(node, undefined);
    else if (member.peerURLs[0] !== urlOf(node))
      await etcd.call("cluster/member/update", { ID: member.ID, peerURLs: [urlOf(node)] });
  }

  // etcd allows only one learner at a time.
  const managers = nodeTable.list(store).filter(({ role }) => role === "manager");
  const next =
    managers.find(({ membership }) => membership?.state === "learner") ??
    managers.find(({ membership }) => membership === undefined);
  if (next === undefined) return;
  const learner = etcdMemberOf(next);
  if (learner === undefined) {
    const { member } = await etcd.call("cluster/member/add", { peerURLs: [urlOf(next)], isLearner: true });
    return record(next, { state: "learner", member: member.ID });
  }
  if (next.membership?.state === "learner" && !next.membership.isCaughtUp) return;
  if (members.some(({ ID, isLearner }) => ID === learner && isLearner))
    await etcd.call("cluster/member/promote", { ID: learner });
  await record(next, { state: "voter", member: learner });
}

/** Maximum lag, in commits, for promoting a learner. etcd applies this many in well under a second. */
const maxLearnerLag = 20;

/**
 * Marks a learner as caught up once its revision is close to the store's. etcd only checks that a learner has
 * received the log, not that it has applied the entries. Promoting a learner too early would stall writes.
 * Propagates store errors.
 */
export async function markCaughtUp(store: Store, id: Id, revision: number): Promise<void> {
  if (store.revision - revision > maxLearnerLag) return;
  await store.transact((transaction) => {
    const node = nodeOf(transaction, id);
    if (node.membership?.state === "learner" && !node.membership.isCaughtUp)
      nodeTable.put(transaction, id, { ...node, membership: { ...node.membership, isCaughtUp: true } });
  });
}
