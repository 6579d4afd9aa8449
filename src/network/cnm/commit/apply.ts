import { deepEqual, isWeftError } from "../../../core/index.ts";
import { type Applied, type Changes, failedTeardown, type Wanted } from "../../../linux/reconciler/index.ts";
import { announcementType } from "../../drivers/index.ts";
import { firewallPlans } from "../plans/firewall-plan.ts";
import { endpointOwner, remoteOwner } from "../plans/owners.ts";
import { Planner, type PlanRef } from "../plans/planner.ts";
import type { CommitContext } from "./commit-context.ts";
import type { Affected } from "./dependencies.ts";
import { hasNoPolicyRules } from "./policy-changes.ts";

/** Whether a kernel error rolls back the local plans and is thrown, or is only reported through `removed`. */
type OnFailure = "roll back" | "continue";

/** Applies plans in the order that commit.ts describes. Only the local ones can make it fail. */
export async function applyPlans(
  context: CommitContext,
  { local = [], remotes = [], services = [], firewalls = false }: Affected,
  onFailure: OnFailure,
): Promise<Applied> {
  const { desired } = context.reconciler;
  const isNewEndpoint = (ref: PlanRef) =>
    ref.plan === "endpoint" && desired.wantedBy(endpointOwner(ref.id)).length === 0;
  const announcedLast = remotes.length > 0 ? local.filter(isNewEndpoint) : [];

  const applied = await applyChange(
    context,
    local,
    onFailure,
    announcedLast.length > 0 ? withoutAnnouncements : undefined,
  );
  if (remotes.length > 0) await applyRemotes(context, remotes);
  if (announcedLast.length > 0) await applyChange(context, announcedLast, onFailure);
  if (services.length > 0) await applyServices(context, services);
  if (firewalls) await applyFirewalls(context);
  return applied;
}

/** Updates the desired state without touching the host. Throws OBJECT_CONFLICT or driver errors. */
export function stagePlans(
  context: CommitContext,
  { local = [], remotes = [], services = [] }: Affected,
): Promise<void> {
  // Plan now. A later plan could include another commit's removal, which would then find nothing to remove.
  return context.reconciler.stageAfterPending(computePlans(context, [...local, ...remotes, ...services]));
}

/** Applies services' plans without rolling back, so that one broken sandbox can't block the rest. Never rejects. */
export async function applyServices(context: CommitContext, refs: readonly PlanRef[]): Promise<void> {
  reportIfFailed(context, "services", await applyChange(context, refs, "continue"));
}

/** Computes plans from the current records, and passes them to the reconciler as one change. */
async function applyChange(
  context: CommitContext,
  refs: readonly PlanRef[],
  onFailure: OnFailure,
  filter = (changes: Changes) => changes,
): Promise<Applied> {
  const { reconciler } = context;
  if (refs.every(({ plan }) => plan === "policies" && hasNoPolicyRules(context)))
    return { removed: Promise.resolve() };
  try {
    const changes = filter(computePlans(context, refs));
    return await (onFailure === "roll back" ? reconciler.change(changes) : reconciler.tearDown(changes));
  } catch (error) {
    if (onFailure === "roll back") throw error;
    return failedTeardown(error);
  }
}

function computePlans(context: CommitContext, refs: readonly PlanRef[]): Changes {
  const planner = new Planner(context);
  const changes = new Map(withoutDuplicates(refs).flatMap((ref) => planner.plan(ref)));
  for (const [service, slots] of planner.vipSlots) context.vipSlots.set(service, slots);
  return changes;
}

function withoutDuplicates(refs: readonly PlanRef[]): readonly PlanRef[] {
  return [...new Map(refs.map((ref) => ["id" in ref ? `${ref.plan} ${ref.id}` : ref, ref])).values()];
}

function withoutAnnouncements(changes: Changes): Changes {
  const isKept = ({ object }: Wanted) => object.kind !== "resource" || object.type !== announcementType;
  return new Map([...changes].map(([owner, plan]) => [owner, plan.filter(isKept)]));
}

/** Programs remote endpoints. On an error, bisects the list to isolate the bad ones. Never rejects. */
async function applyRemotes(context: CommitContext, refs: readonly PlanRef[]): Promise<void> {
  const [first, second] = refs;
  if (first?.plan !== "remote") return;
  try {
    await applyChange(context, refs, "roll back");
  } catch (error) {
    if (second !== undefined) {
      const half = refs.length >> 1;
      await applyRemotes(context, refs.slice(0, half));
      await applyRemotes(context, refs.slice(half));
      return;
    }
    context.events.emit({ event: "follow-failed", what: remoteOwner(first.id), error });
    // Remove its old objects, which could conflict with another endpoint's.
    await applyChange(context, [first], "continue", () => new Map([[remoteOwner(first.id), []]]));
  }
}

/** Updates weft's objects in other firewalls one owner at a time, since any of them may fail. Never rejects. */
async function applyFirewalls(context: CommitContext): Promise<void> {
  const { reconciler, events, firewallOwners: owners } = context;
  const plans = firewallPlans(context);
  for (const owner of new Set([...owners.keys(), ...plans.keys()])) {
    const wanted = plans.get(owner) ?? [];
    if (deepEqual(wanted, reconciler.desired.wantedBy(owner))) continue;
    if (!owners.has(owner)) owners.set(owner, "applied"); // now, so that a concurrent call can remove it
    try {
      await reconciler.change(new Map([[owner, wanted]]));
      if (wanted.length === 0) owners.delete(owner);
      else owners.set(owner, "applied");
    } catch (error) {
      // Report the failure once, not on every retry.
      if (owners.get(owner) !== "failed") events.emit({ event: "follow-failed", what: owner, error });
      owners.set(owner, "failed");
    }
  }
}

/** Emits an event if the kernel rejected part of a change that is not rolled back. */
export function reportIfFailed(
  { events }: Pick<CommitContext, "events">,
  what: string,
  { removed }: Applied,
): void {
  removed.catch((error: unknown) => events.emit({ event: "follow-failed", what, error }));
}

/** Whether the error means that a rollback was incomplete and left objects in the kernel. */
export function leavesObjectsInKernel(error: unknown): boolean {
  return isWeftError(error, "TEARDOWN");
}
