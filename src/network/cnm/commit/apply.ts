import { deepEqual } from "../../../core/index.ts";
import type { CnmContext } from "../context/context.ts";
import { firewallChange } from "../plans/firewall-plan.ts";
import { sandboxOwner } from "../plans/owners.ts";
import { isIdle, noChanges } from "../plans/policies/policy-plans.ts";
import { sandboxPlan } from "../plans/sandbox-plan.ts";
import { attachmentsOf } from "../records/lookups.ts";
import type { SandboxRecord } from "../records/records.ts";

/** Reconciles the host with a sandbox's record and attachments. Throws kernel errors. */
export async function applySandbox(context: CnmContext, sandbox: SandboxRecord): Promise<void> {
  const plan = sandboxPlan(context, sandbox, attachmentsOf(context, sandbox.id));
  await context.reconciler.change(new Map([[sandboxOwner(sandbox.id), plan]]));
}

/** Recomputes and applies the policy rules from the current records. Throws kernel errors. */
export async function applyPolicies(context: CnmContext): Promise<void> {
  if (!isIdle(context)) await (await context.reconciler.change(noChanges)).removed;
}

/** Applies {@link firewallChange} to the host. Failures are reported as events. */
export async function applyFirewallChange(context: CnmContext): Promise<void> {
  const { reconciler, events, otherFirewalls } = context;
  for (const [owner, wanted] of firewallChange(context)) {
    if (wanted.length === 0) otherFirewalls.owners.delete(owner);
    else otherFirewalls.owners.add(owner);
    if (deepEqual(wanted, reconciler.desired.wantedBy(owner))) continue;
    try {
      await reconciler.change(new Map([[owner, wanted]]));
      otherFirewalls.failed.delete(owner);
    } catch (error) {
      if (!otherFirewalls.failed.has(owner)) events.emit({ event: "follow-failed", what: owner, error });
      otherFirewalls.failed.add(owner); // report the failure once, not on every retry
      otherFirewalls.owners.add(owner); // keep tracking it: its objects may still exist
    }
  }
}
