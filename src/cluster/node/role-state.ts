// A node's role as a state machine. The managers' record of the node says what the node should be. Its own MemberRecord says what it
// has done so far. docs/architecture.md has a picture.
import { etcdMemberOf, type NodeRecord } from "../manager/records.ts";
import type { MemberRecord } from "./member-record.ts";

/**
 * - `worker`: the host has none of the cluster's records.
 * - `promoted`: the leader has made it a member of etcd, and the host has not started its etcd yet.
 * - `sole manager`: it has the records in its own store.
 * - `joining`: its etcd runs, and has no vote yet as far as the host knows.
 * - `voter`: it is one of the managers that decide.
 * - `leaving`: it was demoted. Its etcd goes on, because the other managers may need its vote to remove its member.
 * - `dismissed`: it has records that no longer count.
 */
export type RoleState =
  | "worker"
  | "promoted"
  | "sole manager"
  | "joining"
  | "voter"
  | "leaving"
  | "dismissed";

/** What a host has to do next about its role. */
export type RoleStep = "nothing" | "join etcd" | "serve" | "found etcd" | "only vote" | "erase records";

/** What a host knows about its role. */
export interface RoleFacts {
  readonly management: MemberRecord["management"];
  /** The managers' record of this host. Undefined until it has arrived. */
  readonly own: Pick<NodeRecord, "role" | "membership"> | undefined;
  /** Whether another node has the role of a manager. */
  readonly hasOtherManagers: boolean;
}

/** Returns the state of a host's role. */
export function roleStateOf({ management, own }: Omit<RoleFacts, "hasOtherManagers">): RoleState {
  const member = own && etcdMemberOf(own);
  if (management === undefined)
    return own?.role === "manager" && member !== undefined ? "promoted" : "worker";
  // The node was demoted and promoted again while it was away. etcd never takes a removed member back.
  if (management.store === "etcd" && member !== undefined && member !== management.etcd.member)
    return "dismissed";
  if (own?.role === "worker") return member === undefined ? "dismissed" : "leaving";
  if (management.store === "own") return "sole manager";
  return own?.membership?.state === "voter" ? "voter" : "joining";
}

/** Returns the step that follows from a host's state. */
export function nextStep(facts: RoleFacts): RoleStep {
  switch (roleStateOf(facts)) {
    case "worker":
      return "nothing";
    case "promoted":
      return "join etcd";
    case "sole manager":
      return facts.hasOtherManagers ? "found etcd" : "serve";
    case "joining":
    case "voter":
      return "serve";
    case "leaving":
      return "only vote";
    case "dismissed":
      return "erase records";
  }
}
