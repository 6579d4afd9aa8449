import assert from "node:assert/strict";
import { deepEqual } from "../../../src/core/index.ts";
import type { OwnerId, Wanted } from "../../../src/linux/reconciler/index.ts";
import type { CnmContext } from "../../../src/network/cnm/context/context.ts";
import type { ControllerEvent } from "../../../src/network/cnm/index.ts";
import { endpointPlan } from "../../../src/network/cnm/plans/endpoint-plan.ts";
import { networkPlan } from "../../../src/network/cnm/plans/network-plan.ts";
import {
  endpointOwner,
  nameOfOwner,
  networkOwner,
  remoteOwner,
  sandboxOwner,
} from "../../../src/network/cnm/plans/owners.ts";
import { policyChanges } from "../../../src/network/cnm/plans/policies/policy-plans.ts";
import { remotePlan } from "../../../src/network/cnm/plans/remote-plan.ts";
import {
  hostResolverOwner,
  hostResolverPlan,
} from "../../../src/network/cnm/plans/resolver/host-resolver.ts";
import { sandboxPlan } from "../../../src/network/cnm/plans/sandbox-plan.ts";
import { connectedSandbox, servicePlans } from "../../../src/network/cnm/plans/services/service-plans.ts";
import { attachmentsOf } from "../../../src/network/cnm/records/lookups.ts";

/**
 * Checks that the reconciler's desired state is what a restart would plan from the same records. A difference
 * means that a change skipped a plan that depends on it. Pass {@link check} as a controller's `onIdle`.
 */
export class ReplanCheck {
  /** The names of the remote endpoints that the kernel rejected. weft drops their plans on purpose. */
  readonly #rejected = new Set<string>();
  #checkedRevision: number | undefined;

  readonly check = (context: CnmContext): void => {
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

  #compare(context: CnmContext): void {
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

function replan(context: CnmContext): ReadonlyMap<OwnerId, readonly Wanted[]> {
  const { networks, endpoints, sandboxes, remotes, services } = context.tables;
  const plans = new Map([
    ...servicePlans(context, [...services.all()]),
    ...policyChanges(context, new Map()),
  ]);
  for (const one of networks.all())
    if (one.state !== "deleting" && !one.configOnly)
      plans.set(networkOwner(one.id), networkPlan(context, one));
  for (const one of sandboxes.all())
    if (one.state !== "deleting")
      plans.set(sandboxOwner(one.id), sandboxPlan(context, one, attachmentsOf(context, one.id)));
  for (const one of endpoints.all())
    if (connectedSandbox(one) !== undefined) plans.set(endpointOwner(one.id), endpointPlan(context, one));
  for (const one of remotes.all()) plans.set(remoteOwner(one.id), remotePlan(context, one));
  return plans.set(hostResolverOwner, hostResolverPlan(context));
}
