// What the policies want depends on all containers of a network. So the reconciler asks for it with each change, and no operation
// can forget it.

import { deepEqual, type Id, isNodeMac } from "../../core/index.ts";
import type { DriverBridging } from "../../drivers/index.ts";
import { hostNetns, type KernelObject, linkIdentity } from "../../kernel/index.ts";
import { enforced, once, type PolicyPlan, planPolicies, planTracking } from "../../policy/index.ts";
import type { Changes, OwnerId, PlannedObject, Wanted } from "../../reconciler/index.ts";
import { type CnmContext, driverOf, endpointOwner, policyOwner } from "../context.ts";
import { driverNetwork } from "../driver-calls.ts";
import { restricted } from "../names/resolver.ts";
import type { EndpointRecord, NetworkRecord, SandboxRecord } from "../records/records.ts";
import { localMembers, policyRecordOf, recordedPolicies } from "./members.ts";
import { nameRulesOf } from "./name-rules.ts";
import type { Planned, Stay } from "./policy-state.ts";
import { type Claims, sceneOf } from "./scene.ts";

/** Conntrack counts the bytes of the flows that begin while this is on. */
const counting: KernelObject = {
  kind: "sysctl",
  netns: hostNetns,
  key: "net/netfilter/nf_conntrack_acct",
  value: "1",
};

const noChanges: Changes = new Map();

/** Whether conntrack has to see the frames between a network's containers: it has policies, or somebody watches its flows. */
export function isTracked(context: CnmContext, network: NetworkRecord): boolean {
  return context.policyState.watchers.has(network.id) || policyRecordOf(context, network) !== undefined;
}

function isIdle({ tables, policyState }: CnmContext): boolean {
  return tables.policies.size + policyState.watchers.size + policyState.owners.size === 0;
}

/** Makes the host match the policies, after a change of the records that has changed nothing else on the host. Throws the kernel's errors. */
export async function applyPolicies(context: CnmContext): Promise<void> {
  if (!isIdle(context)) await (await context.reconciler.change(noChanges)).removed;
}

/** Returns what the policies' owners have to want in place of what they want now, if `changes` are made. */
export function policyChanges(context: CnmContext, changes: Changes): Changes {
  if (isIdle(context)) return noChanges;
  const { policyState: state, tables, reconciler } = context;
  const movesEndpoint = [...changes.keys()].some((owner) => owner.startsWith("endpoint:"));
  if (state.planned?.revision !== tables.revision + state.revision || movesEndpoint) {
    const planned = planAll(context, changes);
    noteDepartures(context, planned);
    state.planned = planned;
  }

  const { wanted } = state.planned;
  const differences = new Map<OwnerId, readonly Wanted[]>();
  for (const owner of wanted.keys()) state.owners.add(owner);
  for (const owner of state.owners) {
    const [now, next = []] = [reconciler.desired.wantedBy(owner), wanted.get(owner)];
    if (!isSame(now, next)) differences.set(owner, next);
    else if (next.length === 0) state.owners.delete(owner);
  }
  return differences;
}

/** The lists of the reconciler that were found equal to others. A list of 10,000 elements is then compared only once. */
const equals = new WeakMap<readonly Wanted[], readonly Wanted[]>();

function isSame(now: readonly Wanted[], next: readonly Wanted[]): boolean {
  if (equals.get(now) !== next && !deepEqual(now, next)) return false;
  equals.set(now, next);
  return true;
}

/** The names of so many departed containers are kept. */
const mostDeparted = 1000;

function noteDepartures({ policyState: state, clock }: CnmContext, { stays }: Planned): void {
  const left = clock.now();
  const gone = [...(state.planned?.stays ?? [])].flatMap(([id, stay]) =>
    stays.has(id) ? [] : { ...stay, left },
  );
  if (gone.length > 0) state.departed = [...state.departed, ...gone].slice(-mostDeparted);
}

/** A part that has not changed stays the same list, so its comparison costs nothing. */
const asWanted = once((objects: readonly PlannedObject[]): readonly Wanted[] =>
  objects.map((object) => ({ object })),
);

/** A bridge learns from some frames that no rule sees. So a container could take the frames for its neighbour's MAC address. */
const fixedEntry = once((bridging: DriverBridging) =>
  once(({ id, macAddress: mac }: EndpointRecord): readonly KernelObject[] =>
    mac === undefined ? [] : [{ kind: "fdb", netns: hostNetns, link: bridging.portOf(id), mac }],
  ),
);

function planAll(context: CnmContext, changes: Changes): Planned {
  const { tables, reconciler, policyState } = context;
  const wanted = new Map<OwnerId, readonly Wanted[]>();
  const want = (id: Id, part: string, objects: readonly PlannedObject[]) => {
    if (objects.length > 0) wanted.set(policyOwner(id, part), asWanted(objects));
  };
  const byNetwork = new Map<Id, PolicyPlan>();
  const sandboxes = new Set<SandboxRecord>();
  const stays = new Map<Id, Stay>();
  const claims: Claims = new Set();

  for (const network of tables.networks.all()) {
    const bridging =
      !network.configOnly && isTracked(context, network) && driverOf(context, network.driver).bridging;
    if (!bridging) continue;
    const { id } = network;
    const isLinked = (endpoint: Id) =>
      (changes.get(endpointOwner(endpoint)) ?? reconciler.desired.wantedBy(endpointOwner(endpoint))).length >
      0;
    // A container that leaves is guarded until its link is gone.
    const locals = localMembers(context, id).filter(
      (one) =>
        isLinked(one.id) ||
        reconciler.belief.get(linkIdentity(hostNetns, bridging.portOf(one.id))) !== undefined,
    );
    if (locals.length === 0 && network.meshAddresses === undefined) continue;
    const linked = locals.filter((one) => isLinked(one.id));
    for (const { local } of locals) sandboxes.add(local.sandbox);
    for (const member of locals) stays.set(member.id, { network, member });
    const nodes = tables.remotes
      .of(id)
      .flatMap(({ macAddress, addresses }) => (macAddress && isNodeMac(macAddress) ? addresses : []));
    if (linked.length > 0)
      want(id, "tracking", planTracking(bridging.bridgeOf(driverNetwork(network)), nodes));
    if (policyState.watchers.has(id)) want(id, "counting", [counting]);

    const record = policyRecordOf(context, network);
    if (record === undefined || enforced(record.policies).length === 0) continue;
    const plan = planPolicies(sceneOf(context, network, bridging, record, locals, claims));
    byNetwork.set(id, plan);
    for (const [part, objects] of plan.parts) want(id, part, objects);
    for (const { local } of linked)
      want(id, `entry of ${local.endpoint.id}`, fixedEntry(bridging)(local.endpoint));
  }

  const policiesOf = recordedPolicies(context);
  for (const sandbox of sandboxes) {
    const rules = nameRulesOf(context, sandbox, policiesOf);
    if (rules.others !== "forward" || rules.patterns.length > 0)
      want(sandbox.id, "names", [restricted(sandbox.id, rules)]);
  }
  return { revision: tables.revision + policyState.revision, wanted, byNetwork, stays };
}
