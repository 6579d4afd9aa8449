// Policy rules depend on every container on a network, so they have no rows of their own in dependencies.ts.
// Instead, the reconciler adds them to every change.

import { deepEqual } from "../../../core/index.ts";
import { hostNetns, linkIdentity } from "../../../linux/kernel/index.ts";
import type { Changes, OwnerId, Wanted } from "../../../linux/reconciler/index.ts";
import { endpointOwner } from "../plans/owners.ts";
import { isMember, remoteMember } from "../plans/policies/members.ts";
import { isTracked, policyPlans } from "../plans/policies/policy-plans.ts";
import type { Membership } from "../plans/policies/policy-state.ts";
import type { RemoteRecord } from "../records/records.ts";
import type { CommitContext } from "./commit-context.ts";

const noChanges: Changes = new Map();

/** Whether the host neither has nor needs policy rules. */
export function hasNoPolicyRules({ tables, policyState }: CommitContext): boolean {
  return tables.policies.size + policyState.watchers.size + policyState.owners.size === 0;
}

/** Returns the updates to policy objects that must accompany `changes`. */
export function policyChanges(context: CommitContext, changes: Changes): Changes {
  if (hasNoPolicyRules(context)) return noChanges;
  const { policyState: state, tables, reconciler } = context;
  const movesEndpoint = [...changes.keys()].some((owner) => owner.startsWith("endpoint:"));
  if (state.planned?.revision !== tables.revision + state.revision || movesEndpoint) {
    const planned = policyPlans(context, {
      isLinked: (id) =>
        (changes.get(endpointOwner(id)) ?? reconciler.desired.wantedBy(endpointOwner(id))).length > 0,
      exists: (link) => reconciler.cache.get(linkIdentity(hostNetns, link)) !== undefined,
    });
    const gone = [...(state.planned?.memberships ?? [])].filter(([id]) => !planned.memberships.has(id));
    for (const [, membership] of gone) recordDeparture(context, membership);
    state.planned = { ...planned, revision: tables.revision + state.revision };
  }

  const { wanted } = state.planned;
  const differences = new Map<OwnerId, readonly Wanted[]>();
  for (const owner of wanted.keys()) state.owners.add(owner);
  for (const owner of state.owners) {
    const [current, next = []] = [reconciler.desired.wantedBy(owner), wanted.get(owner)];
    if (!isSame(current, next)) differences.set(owner, next);
    else if (next.length === 0) state.owners.delete(owner);
  }
  return differences;
}

/** Caches successful comparisons, so that a 10,000-element list is deep-compared only once. */
const equals = new WeakMap<readonly Wanted[], readonly Wanted[]>();

function isSame(current: readonly Wanted[], next: readonly Wanted[]): boolean {
  if (equals.get(current) !== next && !deepEqual(current, next)) return false;
  equals.set(current, next);
  return true;
}

/** How many recently disconnected containers to remember. */
const maxDeparted = 1000;

function recordDeparture({ policyState: state, clock }: CommitContext, membership: Membership): void {
  state.departed = [...state.departed, { ...membership, left: clock.now() }].slice(-maxDeparted);
}

/** Remembers a container that has left another host, if its connections or denials can be in this host's kernel. */
export function recordRemoteDeparture(context: CommitContext, remote: RemoteRecord): void {
  const network = context.tables.networks.get(remote.network);
  if (network !== undefined && isMember(remote) && isTracked(context, network))
    recordDeparture(context, { network, member: remoteMember(remote) });
}
