import type { Id } from "../../../core/index.ts";
import { type CnmContext, isOnHost } from "../context.ts";
import type { NetworkRecord } from "../records/records.ts";
import { PolicyEvaluator } from "./evaluator.ts";
import { hasBridgeNetfilter } from "./gaps.ts";
import { localMembers, type PoliciesOf, recordedPolicies } from "./members.ts";
import { applyPolicies, isTracked } from "./policy-plans.ts";
import { isTrackedByHost, passesBridge, untrackedFlows } from "./untracked-flows.ts";

/**
 * Enables conntrack for all of a network's connections, including established ones, until {@link stopWatch}.
 * `policiesOf` returns the policies that will apply to them. Throws kernel errors.
 */
export async function startWatch(
  context: CnmContext,
  network: NetworkRecord,
  policiesOf: PoliciesOf = recordedPolicies(context),
): Promise<void> {
  const isNew = !isTracked(context, network);
  try {
    if (isNew)
      await replaceFlows(context, network, async () =>
        deniedFirst(context, await untrackedFlows(context, network), policiesOf),
      );
  } finally {
    countWatcher(context, network.id, 1);
  }
  await applyPolicies(context);
}

/** Undoes one {@link startWatch} call, even a failed one. Throws kernel errors. */
export async function stopWatch(context: CnmContext, network: NetworkRecord): Promise<void> {
  countWatcher(context, network.id, -1);
  await applyPolicies(context);
  // Flush the entries once tracking is off. Conntrack won't see the connections close, so it would keep their
  // entries for days.
  if (!isTracked(context, network)) await replaceFlows(context, network, async () => []);
}

function countWatcher({ policyState }: CnmContext, network: Id, delta: 1 | -1): void {
  const count = (policyState.watchers.get(network) ?? 0) + delta;
  if (count === 0) policyState.watchers.delete(network);
  else policyState.watchers.set(network, count);
  policyState.revision++;
}

type Flows = Awaited<ReturnType<typeof untrackedFlows>>;

/** Replaces the host's conntrack entries for a network's bridged traffic. */
async function replaceFlows(
  context: CnmContext,
  network: NetworkRecord,
  find: () => Promise<Flows>,
): Promise<void> {
  if (!isOnHost(context, network.id) || !hasBridgeNetfilter(context) || isTrackedByHost(context, network))
    return;
  const members = [...localMembers(context, network.id), ...context.tables.remotes.of(network.id)];
  const hints = { addresses: members.flatMap(({ addresses }) => addresses), ports: [] };
  const deleted = (await context.facts.trackedFlows(hints)).filter(passesBridge(context, network));
  const added = await find();
  if (deleted.length + added.length > 0)
    await context.reconciler.runEffects([{ effect: "replace-flows", deleted, added }]);
}

/** Sorts denied flows first, so that the denial wins if both ends claim to be the server. */
function deniedFirst(context: CnmContext, flows: Flows, policiesOf: PoliciesOf): Flows {
  const evaluator = new PolicyEvaluator(context, policiesOf);
  const isDenied = ({
    original: { source: client, destination: server, protocol, destinationPort: port = 0 },
  }: Flows[number]) => evaluator.evaluate({ client, server, protocol, port }).verdict === "denied";
  const denied = new Set(flows.filter(isDenied));
  return [...denied, ...flows.filter((flow) => !denied.has(flow))];
}
