// Policies for overlay networks. Every policy is replicated to every node, so the rules are in place before a
// node attaches its first container to the network.

import { z } from "zod";
import { type ClusterFeature, ClusterTable, type NodeRecords } from "../cluster/index.ts";
import { deepEqual, type Job, type Jobs } from "../core/index.ts";
import { recordOf, type StoreReader, type Transaction, withoutLimits } from "../core/store/index.ts";
import type { Policies } from "../network/cnm/index.ts";
import { Policy } from "../network/policy-rules/index.ts";

/** Cluster policies, keyed by name. */
export const policyTable = new ClusterTable({
  name: "policies",
  schema: recordOf({ policy: withoutLimits(Policy), stack: z.string().optional() }),
  audience: "all nodes",
});

/** Holds a single counter that is incremented on every change to {@link policyTable}. */
const revisionTable = new ClusterTable({
  name: "policy-revision",
  schema: z.number(),
  audience: "all nodes",
});
const revisionKey = "all";

/** Registers the policy tables with the cluster. */
export const policyFeature: ClusterFeature = { tables: [policyTable, revisionTable] };

/** A batch of policy upserts and removals. */
export interface PolicyChange {
  readonly put: readonly Policy[];
  /** Names of the policies to remove. */
  readonly remove: readonly string[];
}

export function applyChange(policies: readonly Policy[], { put, remove }: PolicyChange): readonly Policy[] {
  const replaced = new Set([...put.map(({ name }) => name), ...remove]);
  return [...policies.filter(({ name }) => !replaced.has(name)), ...put];
}

/** Reads the cluster's policies from a manager's store. */
export function clusterPolicies(reader: StoreReader): readonly Policy[] {
  return policyTable.list(reader).map(({ policy }) => policy);
}

/** Returns the policy revision, which increases with every change. */
export function policyRevision(reader: StoreReader): number {
  return revisionTable.get(reader, revisionKey) ?? 0;
}

/** Writes a policy change. If `stack` is omitted, each policy keeps its current stack. */
export function writePolicies(transaction: Transaction, { put, remove }: PolicyChange, stack?: string): void {
  const changed = put.flatMap((policy) => {
    const previous = policyTable.get(transaction, policy.name);
    const owner = stack ?? previous?.stack;
    const record = { policy, ...(owner !== undefined && { stack: owner }) };
    return deepEqual(record, previous) ? [] : record;
  });
  for (const record of changed) policyTable.put(transaction, record.policy.name, record);
  for (const name of remove) policyTable.delete(transaction, name);
  if (changed.length + remove.length > 0)
    revisionTable.put(transaction, revisionKey, policyRevision(transaction) + 1);
}

/**
 * Passes cluster policy updates to the controller synchronously. If a task and its policies are created in
 * the same transaction, the controller therefore has the policies before the task starts.
 */
export class PolicyFollower {
  readonly #records: NodeRecords;
  readonly #policies: Pick<Policies, "set">;
  readonly #job: Job;
  /** The policy records last passed to the controller, and the promise for that update. */
  #last: { readonly copies: unknown; readonly set: Promise<void> } | undefined;

  constructor(records: NodeRecords, policies: Pick<Policies, "set">, jobs: Jobs) {
    this.#records = records;
    this.#policies = policies;
    this.#job = jobs.add("cluster policy sync");
    const follow = () => {
      if (
        !jobs.signal.aborted &&
        this.#last?.copies !== records.all(policyTable) &&
        this.#job.failure === undefined
      )
        void this.#job.retry({ delayMs: 1000 }, () => this.#follow());
    };
    records.changes.subscribe(follow);
    follow();
  }

  /**
   * Resolves once this host enforces the given policy revision or a later one. Rejects if `Policies.set`
   * fails or `signal` is aborted.
   */
  async untilEnforced(revision: number, signal: AbortSignal): Promise<void> {
    const records = this.#records;
    while ((records.get(revisionTable, revisionKey) ?? 0) < revision) await records.changes.next(signal);
    await this.#follow();
  }

  async #follow(): Promise<void> {
    while (true) {
      const snapshot = this.#records.all(policyTable);
      const policies = () => [...snapshot.values()].map(({ policy }) => policy);
      const last =
        this.#last?.copies === snapshot
          ? this.#last
          : { copies: snapshot, set: this.#policies.set({ scope: "global", policies: policies() }) };
      this.#last = last;
      await last.set.catch((error: unknown) => {
        if (this.#last === last) this.#last = undefined;
        throw error;
      });
      if (snapshot === this.#records.all(policyTable)) return;
    }
  }
}
