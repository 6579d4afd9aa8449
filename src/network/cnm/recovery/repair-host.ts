import { type CnmContext, nameOfOwner } from "../context.ts";
import { reclaimLostPorts } from "../published-ports/port-recovery.ts";
import { stageChangedFacts } from "./changed-facts.ts";
import { listUnrepaired, type Unrepaired } from "./drift.ts";
import { hostLock, resume } from "./interrupted-removals.ts";
import { applyFirewallChange, detectFirewalls } from "./other-firewalls.ts";

/** Reconciles the host with the records and retries failed deletions. Returns remaining problems. */
export async function repairHost(context: CnmContext): Promise<readonly Unrepaired[]> {
  const { background, locks, operations } = context;
  const [lost, synced] = await operations.run(async () => {
    await stageChangedFacts(context);
    detectFirewalls(context);
    await applyFirewallChange(context);
    return locks.run(hostLock, async () => [await reclaimLostPorts(context), await resume(context)] as const);
  }, "repair");
  const { removed, pending } = synced;
  const leftovers = await removed.then(
    () => [],
    (error: unknown) => [{ what: "leftovers", error }],
  );
  for (const key of pending) await background.settled(key);
  const failedRemovals = pending.flatMap((what) => {
    const error = background.failureOf(what);
    return error === undefined ? [] : [{ what, error }];
  });
  return [
    ...listUnrepaired(synced, context.reconciler),
    ...[...lost, ...leftovers, ...failedRemovals].map((one) => ({
      ...one,
      what: nameOfOwner(context, one.what),
    })),
  ];
}
