import { deepEqual, type Id } from "../../core/index.ts";
import type { EtcdClient, Store } from "../../store/index.ts";
import { nodeOf } from "../manager/nodes.ts";
import { etcdMemberOf, type NodeRecord, nodeTable } from "../manager/records.ts";

/** Returns the TCP port of a manager's etcd. It follows the managers' port, so it does not meet an etcd of another program. */
export function etcdPort(managerPort: number): number {
  return managerPort + 1;
}

/** Returns the URL of a manager's etcd. */
export function peerUrl(address: string, managerPort: number): string {
  return `https://${address.includes(":") ? `[${address}]` : address}:${etcdPort(managerPort)}`;
}

/**
 * Makes etcd's members match the nodes' roles, as far as etcd allows now. A new member votes only when it has all records, so a
 * manager that never starts costs no quorum. Throws STORE while etcd refuses the next step.
 */
export async function keepMembers(
  store: Store,
  etcd: EtcdClient,
  leader: Id,
  managerPort: number,
): Promise<void> {
  // From here on, this host's etcd knows the latest members too.
  const nodes = await store.transact((transaction) => nodeTable.list(transaction));
  const { header, members } = await etcd.call("cluster/member/list");
  const urlOf = ({ address }: NodeRecord) => peerUrl(address, managerPort);
  const record = async (node: NodeRecord, membership: NodeRecord["membership"]) => {
    if (!deepEqual(node.membership, membership))
      await store.transact((transaction) =>
        nodeTable.put(transaction, node.id, { ...nodeOf(transaction, node.id), membership }),
      );
  };

  const own = nodes.find(({ id }) => id === leader);
  if (own?.role !== "manager") return; // the next leader removes this host's member
  if (etcdMemberOf(own) === undefined) return record(own, { state: "voter", member: header.member_id }); // this host has founded the etcd cluster

  // A member without a node also remains if the leader dies before it has recorded a new member.
  const isMemberOf = (node: NodeRecord, id: string) => node.role === "manager" && etcdMemberOf(node) === id;
  for (const { ID } of members)
    if (!nodes.some((node) => isMemberOf(node, ID))) await etcd.call("cluster/member/remove", { ID });

  for (const node of nodes) {
    const member = members.find(({ ID }) => isMemberOf(node, ID));
    if (member === undefined) await record(node, undefined);
    else if (member.peerURLs[0] !== urlOf(node))
      await etcd.call("cluster/member/update", { ID: member.ID, peerURLs: [urlOf(node)] });
  }

  // etcd takes one new member at a time.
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
  if (next.membership?.state === "learner" && !next.membership.hasCopied) return;
  if (members.some(({ ID, isLearner }) => ID === learner && isLearner))
    await etcd.call("cluster/member/promote", { ID: learner });
  await record(next, { state: "voter", member: learner });
}

/** A learner that lacks more commits does not get its vote. etcd applies so many in well under a second. */
const mostMissingCommits = 20;

/**
 * Records that a learner has copied the records, if its etcd has nearly reached the store's revision. etcd itself only checks that the
 * learner has received the commits. Its vote would then hold all changes up until it has applied them. Throws the store's errors.
 */
export async function noteCopy(store: Store, id: Id, revision: number): Promise<void> {
  if (store.revision - revision > mostMissingCommits) return;
  await store.transact((transaction) => {
    const node = nodeOf(transaction, id);
    if (node.membership?.state === "learner" && !node.membership.hasCopied)
      nodeTable.put(transaction, id, { ...node, membership: { ...node.membership, hasCopied: true } });
  });
}
