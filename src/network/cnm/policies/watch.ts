import type { Id } from "../../../core/index.ts";
import { conntrack } from "../../../linux/kernel/netlink/index.ts";
import type { CnmContext } from "../context/context.ts";
import { localMembers, type PoliciesOf, recordedPolicies, remoteMembers } from "../plans/policies/members.ts";
import { isTracked } from "../plans/policies/policy-plans.ts";
import { isOnHost } from "../records/lookups.ts";
import type { NetworkRecord } from "../records/records.ts";
import { PolicyEvaluator } from "./evaluator.ts";
import { hasBridgeNetfilter } from "./gaps.ts";
import {
  flowKey,
  isTrackedByHost,
  passesBridge,
  type SocketFlow,
  untrackedFlows,
} from "./untracked-flows.ts";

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
  const listOpen = async () =>
    deniedFirst(
      context,
      withoutLeftovers(context, network, await untrackedFlows(context, network)),
      policiesOf,
    );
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

  // Containers kept opening and closing connections between the first listing and the start of tracking. If
  // a watcher started it earlier, there was no policy yet to settle which end is the server.
  const isFirstPolicy = recordedPolicies(context)(network).length === 0 && policiesOf(network).length > 0;
  if (isNew || (isFirstPolicy && managesFlows(context, network)))
    await correctFlows(context, network, added, await listOpen());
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

/** Applies the policy rules after the watchers have changed. Throws kernel errors. */
async function applyPolicies(context: CnmContext): Promise<void> {
  const { removed } = await context.replan({ local: [{ plan: "policies" }] });
  await removed;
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
  const members = [...localMembers(context, network.id), ...context.tables.remotesOn(network.id)];
  const hints = { addresses: members.flatMap(({ addresses }) => addresses), ports: [] };
  return (await context.facts.trackedFlows(hints)).filter(passesBridge(context, network));
}

async function replaceFlows(context: CnmContext, deleted: conntrack.Flow[], added: Flows): Promise<void> {
  if (deleted.length + added.length > 0)
    await context.reconciler.runEffects([{ effect: "replace-flows", deleted, added }]);
}

/**
 * Brings conntrack in line with the `open` connections while tracking is on. Deletes the `added` entries whose
 * connections closed unseen, adds missing entries, and replaces those that have the roles reversed.
 */
async function correctFlows(
  context: CnmContext,
  network: NetworkRecord,
  added: Flows,
  open: Flows,
): Promise<void> {
  if (added.length + open.length === 0) return;
  const [before, now] = [byConnection(added), byConnection(open)];
  const closed = (await bridgedFlows(context, network)).filter(
    ({ original, tcpState }) =>
      tcpState === conntrack.TCP_CONNTRACK_ESTABLISHED &&
      before.has(flowKey(original)) &&
      !now.has(flowKey(original)),
  );
  const missed = new Map([...now].filter(([key]) => !before.has(key)));
  await replaceFlows(context, closed, [...missed.values()]);

  for (let attempt = 0; attempt < maxCorrections && missed.size > 0; attempt++) {
    const reversed = (await bridgedFlows(context, network)).filter(({ original }) => {
      const wanted = missed.get(flowKey(original))?.original;
      return wanted?.destination === original.source && wanted.destinationPort === original.sourcePort;
    });
    if (reversed.length === 0) return;
    const corrected = reversed.flatMap(({ original }) => missed.get(flowKey(original)) ?? []);
    await replaceFlows(context, reversed, corrected);
  }
}

/** Indexes flows by connection. If one is listed in both directions, the first wins. */
function byConnection(flows: Flows): ReadonlyMap<string, conntrack.UntrackedFlow> {
  return new Map(flows.toReversed().map((flow) => [flowKey(flow.original), flow]));
}

/** Drops the connections of an address's previous owner. A new conntrack entry would make them look active. */
function withoutLeftovers(context: CnmContext, network: NetworkRecord, flows: readonly SocketFlow[]): Flows {
  const joined = new Map(
    remoteMembers(context, network.id).flatMap(({ addresses, since }) =>
      addresses.map((one) => [one, since]),
    ),
  );
  return flows.flatMap(({ lastActive, ...flow }) => {
    const { source, destination } = flow.original;
    return [source, destination].some((end) => lastActive < (joined.get(end) ?? 0)) ? [] : flow;
  });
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
