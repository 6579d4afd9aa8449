import assert from "node:assert/strict";
import { deepEqual } from "../../../src/core/index.ts";
import type { OwnerId, Wanted } from "../../../src/linux/reconciler/index.ts";
import type { CommitContext } from "../../../src/network/cnm/commit/commit-context.ts";
import { policyChanges } from "../../../src/network/cnm/commit/policy-changes.ts";
import type { ControllerEvent } from "../../../src/network/cnm/index.ts";
import { firewallPlans } from "../../../src/network/cnm/plans/firewall-plan.ts";
import { nameOfOwner } from "../../../src/network/cnm/plans/owners.ts";
import { allPlans, Planner } from "../../../src/network/cnm/plans/planner.ts";

/**
 * Checks that the reconciler's desired state is what a restart would plan from the same records. A difference
 * means that a change skipped a plan that depends on it. Pass {@link check} as a controller's `onIdle`.
 */
export class ReplanCheck {
  /** The names of the remote endpoints that the kernel rejected. weft drops their plans on purpose. */
  readonly #rejected = new Set<string>();
  #checkedRevision: number | undefined;

  readonly check = (context: CommitContext): void => {
    if (this.#checkedRevision === context.tables.revision) return;
    this.#checkedRevision = context.tables.revision;
    try {
      this.#compare(context);
    } catch (error) {
      // An uncaught exception fails the test, even if it expects the operation that just ended to throw.
      queueMicrotask(() => {
        throw error;
      });
    }
  };

  onEvent(event: ControllerEvent): void {
    if (event.event === "follow-failed") this.#rejected.add(event.what);
  }

  #compare(context: CommitContext): void {
    const { desired } = context.reconciler;
    const replanned = replan(context);
    const current = [...desired.owners()].filter((owner) => !/^(host|driver|policy):/.test(owner));
    for (const owner of new Set([...replanned.keys(), ...current])) {
      const [actual, expected = []] = [desired.wantedBy(owner), replanned.get(owner)];
      if (deepEqual(actual, expected)) continue;
      const name = nameOfOwner(context, owner);
      if (owner.startsWith("remote:") && this.#rejected.has(name)) continue;
      assert.deepEqual({ name, owner, plan: actual }, { name, owner, plan: expected });
    }
  }
}

function replan(context: CommitContext): ReadonlyMap<OwnerId, readonly Wanted[]> {
  const planner = new Planner(context);
  return new Map([
    // The drivers' host-wide plans follow the cluster's settings, not the records.
    ...allPlans(context)
      .filter(({ plan }) => plan !== "drivers")
      .flatMap((ref) => planner.plan(ref)),
    ...firewallPlans(context),
    ...policyChanges(context, new Map()),
  ]);
}
