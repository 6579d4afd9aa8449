import type { Id } from "../../../core/index.ts";
import type { conntrack } from "../../../linux/kernel/netlink/index.ts";
import { type CnmContext, isOnHost } from "../context.ts";
import type { NetworkRecord } from "../records/records.ts";
import { PolicyEvaluator } from "./evaluator.ts";
import { hasBridgeNetfilter } from "./gaps.ts";
import { localMembers, type PoliciesOf, recordedPolicies } from "./members.ts";
import { applyPolicies, isTracked } from "./policy-plans.ts";
import { flowKey, isTrackedByHost, passesBridge, untrackedFlows } from "./untracked-flows.ts";

type Flows = readonly conntrack.UntrackedFlow[];

/** A server's packet can recreate a reversed entry just after we delete it, so corrections are retried. */
const maxCorrections = 5;

/**
 * Enables conntrack for all of a network's connections, including established ones, until {@link stopWatch}.
 * `policiesOf` returns the policies that will apply to them. Throws kernel errors.
 */
export async function startWatch(
  context: CnmContext,
  network: NetworkRecord,
  policiesOf: PoliciesOf = recordedPolicies(context),
): Promise<void> {
  const isNew = !isTracked(context, network) && managesFlows(context, network);
  const listOpen = async () => deniedFirst(context, await untrackedFlows(context, network), policiesOf);
  let added: Flows = [];
  try {
    if (isNew) {
      const stale = await bridgedFlows(context, network);
      added = await listOpen();
      await replaceFlows(context, stale, added);
    }
  } finally {
    countWatcher(context, network.id, 1);
  }
  await applyPolicies(context);
  if (!isNew) return;

  // Containers kept connecting between the first listing and the start of tracking.
  const known = new Set(added.map(({ original }) => flowKey(original)));
  const missed = (await listOpen()).filter(({ original }) => !known.has(flowKey(original)));
  if (missed.length > 0) await addMissedFlows(context, network, missed);
}

/** Undoes one {@link startWatch} call, even a failed one. Throws kernel errors. */
export async function stopWatch(context: CnmContext, network: NetworkRecord): Promise<void> {
  countWatcher(context, network.id, -1);
  await applyPolicies(context);
  // Flush the entries once tracking is off. Conntrack won't see the connections close, so it would keep their
  // entries for days.
  if (!isTracked(context, network) && managesFlows(context, network))
    await replaceFlows(context, await bridgedFlows(context, network), []);
}

function countWatcher({ policyState }: CnmContext, network: Id, delta: 1 | -1): void {
  const count = (policyState.watchers.get(network) ?? 0) + delta;
  if (count === 0) policyState.watchers.delete(network);
  else policyState.watchers.set(network, count);
  policyState.revision++;
}

/** Whether weft decides when the network's bridged traffic passes through conntrack on this host. */
function managesFlows(context: CnmContext, network: NetworkRecord): boolean {
  return isOnHost(context, network.id) && hasBridgeNetfilter(context) && !isTrackedByHost(context, network);
}

/** Returns the host's conntrack entries for a network's bridged traffic. */
async function bridgedFlows(context: CnmContext, network: NetworkRecord): Promise<conntrack.Flow[]> {
  const members = [...localMembers(context, network.id), ...context.tables.remotes.of(network.id)];
  const hints = { addresses: members.flatMap(({ addresses }) => addresses), ports: [] };
  return (await context.facts.trackedFlows(hints)).filter(passesBridge(context, network));
}

async function replaceFlows(context: CnmContext, deleted: conntrack.Flow[], added: Flows): Promise<void> {
  if (deleted.length + added.length > 0)
    await context.reconciler.runEffects([{ effect: "replace-flows", deleted, added }]);
}

/** Adds entries while tracking is on, replacing any that conntrack has created with the roles reversed. */
async function addMissedFlows(context: CnmContext, network: NetworkRecord, flows: Flows): Promise<void> {
  await replaceFlows(context, [], flows);
  // If a connection is listed in both directions, the first one wins.
  const wanted = new Map(flows.toReversed().map((flow) => [flowKey(flow.original), flow]));
  for (let attempt = 0; attempt < maxCorrections; attempt++) {
    const reversed = (await bridgedFlows(context, network)).filter(
      ({ original }) => wanted.get(flowKey(original))?.original.destination === original.source,
    );
    if (reversed.length === 0) return;
    const corrected = reversed.flatMap(({ original }) => wanted.get(flowKey(original)) ?? []);
    await replaceFlows(context, reversed, corrected);
  }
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
