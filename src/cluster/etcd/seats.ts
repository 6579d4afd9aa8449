import { deepEqual, type Id } from "../../core/index.ts";
import type { EtcdClient, Store } from "../../store/index.ts";
import { nodeOf } from "../manager/nodes.ts";
import { type NodeRecord, nodeKey, nodesIn, type Seat } from "../manager/records.ts";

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
export async function keepSeats(
  store: Store,
  etcd: EtcdClient,
  leader: Id,
  managerPort: number,
): Promise<void> {
  const nodes = await store.transact(nodesIn); // from here on, this host's etcd knows the latest members too
  const { header, members } = await etcd.call("cluster/member/list");
  const urlOf = ({ address }: NodeRecord) => peerUrl(address, managerPort);
  const record = async (node: NodeRecord, seat: Seat | undefined) => {
    if (!deepEqual(node.seat, seat))
      await store.transact((transaction) =>
        transaction.put(nodeKey(node.id), { ...nodeOf(transaction, node.id), seat }),
      );
  };

  const own = nodes.find(({ id }) => id === leader);
  if (own?.role !== "manager") return; // the next leader removes this host's member
  if (own.seat === undefined) return record(own, { member: header.member_id, votes: true }); // this host has founded the etcd cluster

  // A member without a node also remains if the leader dies before it has recorded a new seat.
  for (const { ID } of members)
    if (!nodes.some(({ role, seat }) => role === "manager" && seat?.member === ID))
      await etcd.call("cluster/member/remove", { ID });

  for (const node of nodes) {
    const member = members.find(({ ID }) => node.role === "manager" && ID === node.seat?.member);
    if (member === undefined) await record(node, undefined);
    else if (member.peerURLs[0] !== urlOf(node))
      await etcd.call("cluster/member/update", { ID: member.ID, peerURLs: [urlOf(node)] });
  }

  // etcd takes one new member at a time.
  const managers = nodesIn(store).filter(({ role }) => role === "manager");
  const next =
    managers.find(({ seat }) => seat?.votes === false) ?? managers.find(({ seat }) => seat === undefined);
  if (next === undefined) return;
  const { seat } = next;
  if (seat === undefined) {
    const { member } = await etcd.call("cluster/member/add", { peerURLs: [urlOf(next)], isLearner: true });
    return record(next, { member: member.ID, votes: false });
  }
  if (members.some(({ ID, isLearner }) => ID === seat.member && isLearner))
    await etcd.call("cluster/member/promote", { ID: seat.member });
  await record(next, { ...seat, votes: true });
}
