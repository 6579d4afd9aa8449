// The policies of overlay networks. Each node gets every policy, so the rules are there before the node's first container on a network.

import { z } from "zod";
import { type ClusterFeature, ClusterTable, type NodeRecords } from "../../cluster/index.ts";
import type { Policies } from "../../cnm/index.ts";
import { deepEqual, type Job, type Jobs } from "../../core/index.ts";
import { Policy } from "../../policy/index.ts";
import { recordOf, type StoreReader, type Transaction, withoutLimits } from "../../store/index.ts";

/** The policies by their names. */
export const policyTable = new ClusterTable({
  name: "policies",
  schema: recordOf({ policy: withoutLimits(Policy), stack: z.string().optional() }),
  audience: "all nodes",
});

/** Its one record counts the changes of {@link policyTable}. */
const revisionTable = new ClusterTable({
  name: "policy-revision",
  schema: z.number(),
  audience: "all nodes",
});
const revisionKey = "all";

/** What policies add to a cluster. */
export const policyFeature: ClusterFeature = { tables: [policyTable, revisionTable] };

/** A change of some policies. */
export interface PolicyChange {
  readonly put: readonly Policy[];
  /** Names. */
  readonly remove: readonly string[];
}

/** Returns some policies after a change. */
export function afterChange(policies: readonly Policy[], { put, remove }: PolicyChange): readonly Policy[] {
  const replaced = new Set([...put.map(({ name }) => name), ...remove]);
  return [...policies.filter(({ name }) => !replaced.has(name)), ...put];
}

/** Returns the cluster's policies as a manager has them. */
export function clusterPolicies(reader: StoreReader): readonly Policy[] {
  return policyTable.list(reader).map(({ policy }) => policy);
}

/** Returns how often the cluster's policies have changed. */
export function policyRevision(reader: StoreReader): number {
  return revisionTable.get(reader, revisionKey) ?? 0;
}

/** Writes a change. Without `stack`, a policy stays in the stack that it has. */
export function writePolicies(transaction: Transaction, { put, remove }: PolicyChange, stack?: string): void {
  const changed = put.flatMap((policy) => {
    const former = policyTable.get(transaction, policy.name);
    const owner = stack ?? former?.stack;
    const record = { policy, ...(owner !== undefined && { stack: owner }) };
    return deepEqual(record, former) ? [] : record;
  });
  for (const record of changed) policyTable.put(transaction, record.policy.name, record);
  for (const name of remove) policyTable.delete(transaction, name);
  if (changed.length + remove.length > 0)
    revisionTable.put(transaction, revisionKey, policyRevision(transaction) + 1);
}

/** Gives the controller the cluster's policies, in the same turn in which they arrive. So no task of the same change starts before them. */
export class PolicyFollower {
  readonly #records: NodeRecords;
  readonly #policies: Pick<Policies, "set">;
  readonly #job: Job;
  /** The copies that the controller has got last, and the result. */
  #last: { readonly copies: unknown; readonly set: Promise<void> } | undefined;

  constructor(records: NodeRecords, policies: Pick<Policies, "set">, jobs: Jobs) {
    this.#records = records;
    this.#policies = policies;
    this.#job = jobs.add("policies of the cluster");
    const follow = () => {
      if (
        !jobs.signal.aborted &&
        this.#last?.copies !== records.all(policyTable) &&
        this.#job.failure === undefined
      )
        void this.#job.retry({ pauseMs: 1000 }, () => this.#follow());
    };
    records.changes.subscribe(follow);
    follow();
  }

  /** Resolves when this host enforces this revision of the policies, or a later one. Throws the errors of Policies.set(), and if `signal` fires. */
  async untilEnforced(revision: number, signal: AbortSignal): Promise<void> {
    const records = this.#records;
    while ((records.get(revisionTable, revisionKey) ?? 0) < revision) await records.changes.next(signal);
    await this.#follow();
  }

  async #follow(): Promise<void> {
    while (true) {
      const copies = this.#records.all(policyTable);
      const policies = () => [...copies.values()].map(({ policy }) => policy);
      const last =
        this.#last?.copies === copies
          ? this.#last
          : { copies, set: this.#policies.set({ scope: "global", policies: policies() }) };
      this.#last = last;
      await last.set.catch((error: unknown) => {
        if (this.#last === last) this.#last = undefined;
        throw error;
      });
      if (copies === this.#records.all(policyTable)) return;
    }
  }
}
