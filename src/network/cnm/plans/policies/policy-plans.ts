// Plans the policy rules of all networks together, because a container on several networks ties them to each
// other. commit/policy-changes.ts decides when to do so.

import { type Id, isNodeMac, memoize } from "../../../../core/index.ts";
import { hostNetns, type KernelObject } from "../../../../linux/kernel/index.ts";
import type { OwnerId, PlannedObject, Wanted } from "../../../../linux/reconciler/index.ts";
import { type DriverBridging, hostTable } from "../../../drivers/index.ts";
import { enforced, type PolicyPlan, planPolicies, planTracking } from "../../../policy-rules/index.ts";
import type { EndpointRecord, NetworkRecord, SandboxRecord } from "../../records/records.ts";
import { driverNetwork } from "../driver-views.ts";
import { policyOwner } from "../owners.ts";
import { restricted } from "../resolver/resolver.ts";
import { remoteAddresses } from "../services/mesh-ipv6.ts";
import { driverOf, type PlanView } from "../view.ts";
import { localMembers, policyRecordOf, recordedPolicies } from "./members.ts";
import { nameRulesOf } from "./name-rules.ts";
import { type Claims, planInputOf } from "./plan-input.ts";
import type { Membership, PolicyPlans } from "./policy-state.ts";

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

/** Whether a network's bridged traffic needs conntrack, because it has policies or flow watchers. */
export function isTracked(view: PlanView, network: NetworkRecord): boolean {
  return view.policyState.watchers.has(network.id) || policyRecordOf(view, network) !== undefined;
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

/** The state of the endpoints' links, which the records don't show while they are being added or removed. */
export interface EndpointLinks {
  /** Whether an endpoint's link is part of the desired state. */
  readonly isLinked: (endpoint: Id) => boolean;
  /** Whether a link exists on the host. */
  readonly exists: (link: string) => boolean;
}

/** Plans the rules for every network that has policies or flow watchers. */
export function policyPlans(view: PlanView, { isLinked, exists }: EndpointLinks): PolicyPlans {
  const { tables, policyState } = view;
  const wanted = new Map<OwnerId, readonly Wanted[]>();
  const want = (id: Id, part: string, objects: readonly PlannedObject[]) => {
    if (objects.length > 0) wanted.set(policyOwner(id, part), asWanted(objects));
  };
  const byNetwork = new Map<Id, PolicyPlan>();
  const sandboxes = new Set<SandboxRecord>();
  const memberships = new Map<Id, Membership>();
  const claims: Claims = new Set();

  for (const network of tables.networks.all()) {
    const bridging =
      !network.configOnly && isTracked(view, network) && driverOf(view, network.driver).bridging;
    if (!bridging) continue;
    const { id } = network;
    // Keep enforcing policies on a disconnecting container until its link is gone.
    const locals = localMembers(view, id).filter(
      (one) => isLinked(one.id) || exists(bridging.portOf(one.id)),
    );
    if (locals.length === 0 && network.meshAddresses === undefined) continue;
    // Rejected rules would roll back the policy record, which is what keeps containers off this network.
    if (locals.length === 0 && view.facts.missingFeature("nftables policy") !== undefined) continue;
    want(id, "table", parentTable);
    const linked = locals.filter((one) => isLinked(one.id));
    for (const { local } of locals) sandboxes.add(local.sandbox);
    for (const member of locals) memberships.set(member.id, { network, member });
    const nodes = tables
      .remotesOn(id)
      .flatMap((one) => (one.macAddress && isNodeMac(one.macAddress) ? remoteAddresses(network, one) : []));
    if (linked.length > 0)
      want(id, "tracking", planTracking(bridging.bridgeOf(driverNetwork(network)), nodes));
    if (policyState.watchers.has(id)) want(id, "counting", [accounting]);

    const record = policyRecordOf(view, network);
    if (record === undefined || enforced(record.policies).length === 0) continue;
    const plan = planPolicies(planInputOf(view, network, bridging, record, locals, claims));
    byNetwork.set(id, plan);
    for (const [part, objects] of plan.parts) want(id, part, objects);
    for (const { local } of linked)
      want(id, `entry of ${local.endpoint.id}`, staticFdbEntry(bridging)(local.endpoint));
  }

  const policiesOf = recordedPolicies(view);
  for (const sandbox of sandboxes) {
    const rules = nameRulesOf(view, sandbox, policiesOf);
    if (rules.others !== "forward" || rules.patterns.length > 0)
      want(sandbox.id, "names", [restricted(sandbox.id, rules)]);
  }
  return { wanted, byNetwork, memberships };
}
