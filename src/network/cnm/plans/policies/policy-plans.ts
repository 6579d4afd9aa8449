// Policy rules depend on every container on a network, so the reconciler recomputes them on each change
// instead of relying on each operation to do so.

import { deepEqual, type Id, isNodeMac, memoize } from "../../../../core/index.ts";
import { hostNetns, type KernelObject, linkIdentity } from "../../../../linux/kernel/index.ts";
import type { Changes, OwnerId, PlannedObject, Wanted } from "../../../../linux/reconciler/index.ts";
import { type DriverBridging, hostTable } from "../../../drivers/index.ts";
import { enforced, type PolicyPlan, planPolicies, planTracking } from "../../../policy-rules/index.ts";
import type { CnmContext } from "../../context/context.ts";
import type { EndpointRecord, NetworkRecord, SandboxRecord } from "../../records/records.ts";
import { driverNetwork } from "../driver-views.ts";
import { endpointOwner, policyOwner } from "../owners.ts";
import { restricted } from "../resolver/resolver.ts";
import { remoteAddresses } from "../services/mesh-ipv6.ts";
import { driverOf } from "../view.ts";
import { localMembers, policyRecordOf, recordedPolicies } from "./members.ts";
import { nameRulesOf } from "./name-rules.ts";
import { type Claims, planInputOf } from "./plan-input.ts";
import type { CachedPlans, LocalMembership } from "./policy-state.ts";

/** Enables conntrack byte counters. Only affects flows created while it is on. */
const accounting: KernelObject = {
  kind: "sysctl",
  netns: hostNetns,
  key: "net/netfilter/nf_conntrack_acct",
  value: "1",
  isTuning: true,
};

/** The policy rules are a section of this table, so it must outlive them. */
const parentTable = [hostTable];

export const noChanges: Changes = new Map();

/** Whether a network's bridged traffic needs conntrack, because it has policies or flow watchers. */
export function isTracked(context: CnmContext, network: NetworkRecord): boolean {
  return context.policyState.watchers.has(network.id) || policyRecordOf(context, network) !== undefined;
}

export function isIdle({ tables, policyState }: CnmContext): boolean {
  return tables.policies.size + policyState.watchers.size + policyState.owners.size === 0;
}

/** Returns the updates to policy objects that must accompany `changes`. */
export function policyChanges(context: CnmContext, changes: Changes): Changes {
  if (isIdle(context)) return noChanges;
  const { policyState: state, tables, reconciler } = context;
  const movesEndpoint = [...changes.keys()].some((owner) => owner.startsWith("endpoint:"));
  if (state.planned?.revision !== tables.revision + state.revision || movesEndpoint) {
    const planned = planAll(context, changes);
    recordDepartures(context, planned);
    state.planned = planned;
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

function recordDepartures({ policyState: state, clock }: CnmContext, { memberships }: CachedPlans): void {
  const left = clock.now();
  const gone = [...(state.planned?.memberships ?? [])].flatMap(([id, entry]) =>
    memberships.has(id) ? [] : { ...entry, left },
  );
  if (gone.length > 0) state.departed = [...state.departed, ...gone].slice(-maxDeparted);
}

/** Memoized, so that an unchanged list yields the same array and can be compared by reference. */
const asWanted = memoize((objects: readonly PlannedObject[]): readonly Wanted[] =>
  objects.map((object) => ({ object })),
);

/**
 * Pins the endpoint's MAC address with a static FDB entry. Bridges learn from some frames that bypass the
 * rules, so a container could otherwise hijack a neighbor's traffic.
 */
const staticFdbEntry = memoize((bridging: DriverBridging) =>
  memoize(({ id, macAddress: mac }: EndpointRecord): readonly KernelObject[] =>
    mac === undefined ? [] : [{ kind: "fdb", netns: hostNetns, link: bridging.portOf(id), mac }],
  ),
);

function planAll(context: CnmContext, changes: Changes): CachedPlans {
  const { tables, reconciler, policyState } = context;
  const wanted = new Map<OwnerId, readonly Wanted[]>();
  const want = (id: Id, part: string, objects: readonly PlannedObject[]) => {
    if (objects.length > 0) wanted.set(policyOwner(id, part), asWanted(objects));
  };
  const byNetwork = new Map<Id, PolicyPlan>();
  const sandboxes = new Set<SandboxRecord>();
  const memberships = new Map<Id, LocalMembership>();
  const claims: Claims = new Set();

  for (const network of tables.networks.all()) {
    const bridging =
      !network.configOnly && isTracked(context, network) && driverOf(context, network.driver).bridging;
    if (!bridging) continue;
    const { id } = network;
    const isLinked = (endpoint: Id) =>
      (changes.get(endpointOwner(endpoint)) ?? reconciler.desired.wantedBy(endpointOwner(endpoint))).length >
      0;
    // Keep enforcing policies on a disconnecting container until its link is gone.
    const locals = localMembers(context, id).filter(
      (one) =>
        isLinked(one.id) ||
        reconciler.cache.get(linkIdentity(hostNetns, bridging.portOf(one.id))) !== undefined,
    );
    if (locals.length === 0 && network.meshAddresses === undefined) continue;
    // Rejected rules would roll back the policy record, which is what keeps containers off this network.
    if (locals.length === 0 && context.facts.missingFeature("nftables policy") !== undefined) continue;
    want(id, "table", parentTable);
    const linked = locals.filter((one) => isLinked(one.id));
    for (const { local } of locals) sandboxes.add(local.sandbox);
    for (const member of locals) memberships.set(member.id, { network, member });
    const nodes = tables.remotes
      .of(id)
      .flatMap((one) => (one.macAddress && isNodeMac(one.macAddress) ? remoteAddresses(network, one) : []));
    if (linked.length > 0)
      want(id, "tracking", planTracking(bridging.bridgeOf(driverNetwork(network)), nodes));
    if (policyState.watchers.has(id)) want(id, "counting", [accounting]);

    const record = policyRecordOf(context, network);
    if (record === undefined || enforced(record.policies).length === 0) continue;
    const plan = planPolicies(planInputOf(context, network, bridging, record, locals, claims));
    byNetwork.set(id, plan);
    for (const [part, objects] of plan.parts) want(id, part, objects);
    for (const { local } of linked)
      want(id, `entry of ${local.endpoint.id}`, staticFdbEntry(bridging)(local.endpoint));
  }

  const policiesOf = recordedPolicies(context);
  for (const sandbox of sandboxes) {
    const rules = nameRulesOf(context, sandbox, policiesOf);
    if (rules.others !== "forward" || rules.patterns.length > 0)
      want(sandbox.id, "names", [restricted(sandbox.id, rules)]);
  }
  return { revision: tables.revision + policyState.revision, wanted, byNetwork, memberships };
}
