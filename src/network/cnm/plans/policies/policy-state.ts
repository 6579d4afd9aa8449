import type { Id, IpAddress } from "../../../../core/index.ts";
import type { OwnerId, Wanted } from "../../../../linux/reconciler/index.ts";
import type { PolicyPlan } from "../../../policy-rules/index.ts";
import type { NetworkRecord } from "../../records/records.ts";
import type { NetworkMember } from "./member.ts";

/** In-memory policy and flow state. Not persisted across restarts. */
export interface PolicyState {
  /** The number of flow watchers per network. */
  readonly watchers: Map<Id, number>;
  /** Keyed by sandbox ID. */
  readonly lookups: Map<Id, SandboxLookups>;
  /**
   * Recently disconnected containers, oldest first. They are kept so that lingering connections can still be
   * attributed to them.
   */
  departed: readonly (Membership & { readonly left: number })[];
  /** Recent trace probes, oldest first, and when they were announced (Unix time in ms). */
  probes: readonly (ProbeBatch & { readonly at: number })[];
  /** Reconciler owner IDs of the policy rules that are currently installed. */
  readonly owners: Set<OwnerId>;
  /** The most recent plans, and the sum of the record and watcher revisions at that time. */
  planned: (PolicyPlans & { readonly revision: number }) | undefined;
  /** Incremented whenever {@link watchers} changes. */
  revision: number;
  /** Resolves when the policy update in progress finishes, if there is one. Never rejects. */
  changing: Promise<void> | undefined;
}

/** Probes that a trace sends together. `addresses` and `ports` are their destinations, before and after NAT. */
export interface ProbeBatch {
  readonly protocol: "tcp" | "udp" | "icmp";
  /** Source ports or ICMP echo IDs. */
  readonly tags: readonly number[];
  /** The addresses of the container that sends them. */
  readonly sources: readonly IpAddress[];
  readonly addresses: readonly IpAddress[];
  readonly ports: readonly number[];
}

/** The policy rules of all networks, and what they were compiled from. */
export interface PolicyPlans {
  readonly wanted: Map<OwnerId, readonly Wanted[]>;
  readonly byNetwork: ReadonlyMap<Id, PolicyPlan>;
  /** Keyed by endpoint ID. */
  readonly memberships: ReadonlyMap<Id, Membership>;
}

export interface Membership {
  readonly network: NetworkRecord;
  readonly member: NetworkMember;
}

/** A sandbox's external DNS lookups. Both maps are ordered oldest first. */
export interface SandboxLookups {
  /** The names that resolved to each address. */
  readonly names: Map<IpAddress, readonly string[]>;
  /** How often each name was denied, and when it was first denied (Unix time in ms). */
  readonly denied: Map<string, { readonly count: number; readonly first: number }>;
  /** The number of denials that were not recorded. */
  lost: number;
}

export function newPolicyState(): PolicyState {
  return {
    watchers: new Map(),
    lookups: new Map(),
    departed: [],
    probes: [],
    owners: new Set(),
    planned: undefined,
    revision: 0,
    changing: undefined,
  };
}
