// The one path by which records and plans change. An operation validates its request, allocates what it needs and
// calls `commit` with the new records. These are all the ordering rules:
//
// 1. Records reach the disk before the kernel changes, so that recovery knows every object that may exist.
// 2. An endpoint's own plans are applied as one change, so that it is complete or not there at all.
// 3. Remote endpoints come next, separately, so that bad data from another host can't fail a local operation.
// 4. A new endpoint is announced last. Peers send to it immediately, and this host drops traffic from peers that it
//    hasn't programmed.
// 5. Load balancers send traffic to a backend only after its own rules exist.
// 6. An address is released only after `removed` resolves: its interface is gone, and no sandbox balances to it.

import { type Applied, rollbackFailed } from "../../../linux/reconciler/index.ts";
import { isLive } from "../records/tables.ts";
import { applyPlans, leavesObjectsInKernel, stagePlans } from "./apply.ts";
import type { CommitContext } from "./commit-context.ts";
import { type Affected, affectedBy } from "./dependencies.ts";
import { recordRemoteDeparture } from "./policy-changes.ts";
import {
  type Change,
  listChanges,
  previousRecords,
  type RecordChanges,
  setInMemory,
  writeLater,
  writeNow,
} from "./save.ts";
import { syncBackends } from "./sync-backends.ts";

/** When each kind of commit is written to the store, and what it does with the affected plans. */
const kinds = {
  /** All or nothing. A store or kernel error undoes the commit and is thrown. */
  atomic: { write: "first", plans: "apply or undo" },
  /** Stands once it is written, like a removal or a write-ahead record. Kernel errors are reported through `removed`. */
  final: { write: "first", plans: "apply" },
  /** Like `final`, but written later if the disk is full. For steps that must not fail, such as a rollback. */
  forced: { write: "first if possible", plans: "apply" },
  /** For records that a restart can derive again, or that the cluster sends again. */
  deferred: { write: "later", plans: "apply" },
  /** An intermediate step that leaves nothing for recovery to clean up. */
  memory: { write: "never", plans: "apply or undo" },
  /** Host facts. The desired state is updated, and differences show up as drift. */
  observed: { write: "first", plans: "stage" },
  /** Recovery's corrections to the records, before it plans everything. */
  startup: { write: "first if possible", plans: "skip" },
} as const;

export type CommitKind = keyof typeof kinds;

/** A last step of an atomic commit, which runs after the plans are applied. If it throws, the commit is undone. */
export type Confirm = (applied: Applied) => Promise<void>;

export interface Committed {
  readonly affected: Affected;
  /** Resolves once all load balancers have the new backends. That visits every sandbox, so wait without locks. */
  readonly balanced: Promise<void>;
  /** Resolves once nothing uses the removed objects and addresses. Rejects if the kernel refused a step. */
  readonly removed: Promise<void>;
}

/**
 * Changes records and updates the host to match. The caller must hold the records' locks (see context/locks.ts).
 * Throws STORE or DISK_FULL without changing anything. An atomic commit also throws kernel errors, or TEARDOWN if
 * it could not remove what it had created.
 */
export async function commit(
  context: CommitContext,
  requested: RecordChanges,
  kind: CommitKind = "atomic",
  confirm?: Confirm,
): Promise<Committed> {
  const { write, plans } = kinds[kind];
  const changes = listChanges(context.tables, requested);

  if (write === "first") await writeNow(context, changes);
  if (write === "first if possible")
    await writeNow(context, changes).catch(() => writeLater(context, changes));
  if (write === "later") writeLater(context, changes);

  // Nothing is awaited from here until the first plans are queued, so no later commit can overtake them.
  setInMemory(context, changes);
  for (const { table, before, after } of changes)
    if (table === "remotes" && before && !after) recordRemoteDeparture(context, before);
  const affected = plans === "skip" ? {} : affectedBy(context, changes);
  let applied: Applied = { removed: Promise.resolve() };
  if (plans === "stage") await stagePlans(context, affected);
  if (plans === "apply") applied = await applyPlans(context, affected, "continue");
  if (plans === "apply or undo") {
    try {
      applied = await applyPlans(context, affected, "roll back");
      await confirm?.(applied);
    } catch (error) {
      throw await undo(context, changes, error);
    }
  }
  for (const change of changes) forgetUnused(context, change);
  for (const sandbox of requested.sandboxes ?? []) context.sandboxChanged.emit(sandbox);
  if (changes.some(({ table }) => table === "networks")) context.rebalanced.emit(); // one may have been exposed

  const balanced = affected.backends?.length ? syncBackends(context, affected.backends) : Promise.resolve();
  const removed = balanced.then(() => applied.removed);
  removed.catch(() => {}); // not every caller waits for it
  return { affected, balanced, removed };
}

/** Restores the previous records and their plans. Returns the error to report. */
async function undo(context: CommitContext, changes: readonly Change[], cause: unknown): Promise<unknown> {
  const { removed } = await commit(context, previousRecords(changes), "forced");
  return removed.then(
    () => cause,
    (error: unknown) => (leavesObjectsInKernel(cause) ? cause : rollbackFailed(cause, [error])),
  );
}

/** Drops the in-memory state that a changed record no longer needs. */
function forgetUnused(
  { lostPorts, vipSlots, policyState }: CommitContext,
  { table, id, after }: Change,
): void {
  if (table === "services" && after === undefined) {
    lostPorts.delete(id);
    vipSlots.delete(id);
  }
  if (table !== "sandboxes") return;
  if (after === undefined) policyState.lookups.delete(id);
  const bindings = isLive(after) ? after.bindings : [];
  const stillLost = [...(lostPorts.get(id) ?? [])].filter(([, { binding }]) => bindings.includes(binding));
  if (stillLost.length === 0) lostPorts.delete(id);
  else lostPorts.set(id, new Map(stillLost));
}
