import type { Id } from "../../core/index.ts";
import { type CnmContext, isOnHost } from "../context.ts";
import type { NetworkRecord } from "../records/records.ts";
import { hasBridgeNetfilter } from "./gaps.ts";
import { Judge } from "./judge.ts";
import { localMembers, type PoliciesOf, recordedPolicies } from "./members.ts";
import { applyPolicies, isTracked } from "./policy-plans.ts";
import { isTrackedAnyway, passesBridge, unseenFlows } from "./unseen-flows.ts";

/**
 * Lets conntrack see all connections of a network, also those that are open already, until {@link endWatch}. `policiesOf` are the
 * policies that will judge them. Throws the kernel's errors.
 */
export async function beginWatch(
  context: CnmContext,
  network: NetworkRecord,
  policiesOf: PoliciesOf = recordedPolicies(context),
): Promise<void> {
  const isNew = !isTracked(context, network);
  try {
    if (isNew)
      await replaceFlows(context, network, async () =>
        deniedFirst(context, await unseenFlows(context, network), policiesOf),
      );
  } finally {
    countWatcher(context, network.id, 1);
  }
  await applyPolicies(context);
}

/** Ends one {@link beginWatch}, also one that has failed. Throws the kernel's errors. */
export async function endWatch(context: CnmContext, network: NetworkRecord): Promise<void> {
  countWatcher(context, network.id, -1);
  await applyPolicies(context);
  // Conntrack would not see the ends of these flows, and would keep them for days.
  if (!isTracked(context, network)) await replaceFlows(context, network, async () => []);
}

function countWatcher({ policyState }: CnmContext, network: Id, more: 1 | -1): void {
  const count = (policyState.watchers.get(network) ?? 0) + more;
  if (count === 0) policyState.watchers.delete(network);
  else policyState.watchers.set(network, count);
  policyState.revision++;
}

type Flows = Awaited<ReturnType<typeof unseenFlows>>;

/** Replaces the host's flows that only pass a network's bridge. */
async function replaceFlows(
  context: CnmContext,
  network: NetworkRecord,
  find: () => Promise<Flows>,
): Promise<void> {
  if (!isOnHost(context, network.id) || !hasBridgeNetfilter(context) || isTrackedAnyway(context, network))
    return;
  const members = [...localMembers(context, network.id), ...context.tables.remotes.of(network.id)];
  const hints = { addresses: members.flatMap(({ addresses }) => addresses), ports: [] };
  const deleted = (await context.facts.trackedFlows(hints)).filter(passesBridge(context, network));
  const added = await find();
  if (deleted.length + added.length > 0)
    await context.reconciler.runEffects([{ effect: "replace-flows", deleted, added }]);
}

/** If both ends say that they are the server, conntrack gets the direction that the policies deny: it keeps the first. */
function deniedFirst(context: CnmContext, flows: Flows, policiesOf: PoliciesOf): Flows {
  const judge = new Judge(context, policiesOf);
  const isDenied = ({
    original: { source: client, destination: server, protocol, destinationPort: port = 0 },
  }: Flows[number]) => judge.judge({ client, server, protocol, port }).verdict === "denied";
  const denied = new Set(flows.filter(isDenied));
  return [...denied, ...flows.filter((flow) => !denied.has(flow))];
}
