import type { Id } from "../../../core/index.ts";
import type { CnmContext } from "../context/context.ts";
import { changeSandbox, withKeys } from "../context/locks.ts";
import { ifIpv6DisabledLater } from "../plans/disabled-ipv6.ts";
import { driverNetwork } from "../plans/driver-views.ts";
import { networkOwner } from "../plans/owners.ts";
import { driverOf } from "../plans/view.ts";
import { isConnected } from "../records/endpoint-state.ts";
import { isOnHost } from "../records/lookups.ts";
import type { EndpointRecord, NetworkRecord } from "../records/records.ts";
import { isLive } from "../records/tables.ts";

/**
 * Refreshes the host settings cached in records, such as a parent link's MTU, and updates the desired state. The
 * host is not modified, so differences show up as drift. Networks that share a link are updated together, because
 * they must agree on its settings. Throws STORE, or KernelError if the host cannot be read.
 */
export async function stageChangedFacts(context: CnmContext): Promise<void> {
  await updateChanged(context, "later");
  // This one change is applied right away, so that no repair turns IPv6 back on.
  await followDisabledIpv6(context, [...context.tables.endpoints.all()]);
}

/**
 * Refreshes a network's host facts before an endpoint joins, in case a change was missed. Otherwise the
 * kernel could reject the new interface, for example after the parent's MTU changed. The network's own links,
 * such as a VLAN link, are updated immediately; other endpoints' links wait for the next repair.
 *
 * The caller must not hold any locks. Returns undefined if nothing changed, so the caller can skip the await.
 * Throws STORE, or KernelError if the host cannot be read.
 */
export function updateNetworkFacts(context: CnmContext, id: Id): Promise<void> | undefined {
  const network = context.tables.networks.get(id);
  if (!isLive(network) || network.configOnly) return undefined;
  const driver = driverOf(context, network.driver);
  // A multi-host network is only set up on this host when its first endpoint joins. Other networks without a
  // parent link are refreshed whenever the host's links change.
  const isFirstJoin = driver.capabilities.scope === "global" && !isOnHost(context, id);
  if (!isFirstJoin && driver.underlay?.parentUse?.(driverNetwork(network)) === undefined) return undefined;
  return withChangedFacts(context, network) === undefined ? undefined : updateChanged(context, "now");
}

/** Whether to update the networks' own links immediately or leave them to the next repair. */
type When = "now" | "later";

/** Refreshes the host facts of every network whose facts have changed. The caller must not hold network locks. */
export async function updateChanged(context: CnmContext, when: When): Promise<void> {
  const ids = changedNetworks(context).map(({ id }) => id);
  if (ids.length === 0) return;
  // The last lock blocks the creation of new networks, which might share a link.
  const isDone = await withKeys(context, ids.map(networkOwner), () =>
    context.locks.run(nativeDriversLock, () => updateLocked(context, ids, when)),
  );
  if (!isDone) await updateChanged(context, when);
}

/** Serializes network creation by built-in drivers, which check other networks for conflicts. */
export const nativeDriversLock = "native drivers";

/** Updates the `locked` networks. Returns false without doing so if another one needs updating too. */
async function updateLocked(context: CnmContext, locked: readonly Id[], when: When): Promise<boolean> {
  const changed = changedNetworks(context);
  if (changed.some(({ id }) => !locked.includes(id))) return false;
  const { affected } = await context.commit({ networks: changed }, "observed");
  if (when === "later") return true;
  const local = affected.local?.filter(({ plan }) => plan !== "endpoint") ?? [];
  // Safe to ignore: the failure is later detected as drift, and the join reports its own error.
  await context.replan({ ...affected, local }).catch(() => {});
  return true;
}

/** Returns the networks whose host facts are out of date, with the current facts. */
export function changedNetworks(context: CnmContext): readonly NetworkRecord[] {
  return [...context.tables.networks.all()].flatMap((network) => withChangedFacts(context, network) ?? []);
}

/** Returns the network record with refreshed host facts, or undefined if they are unchanged. */
function withChangedFacts(context: CnmContext, network: NetworkRecord): NetworkRecord | undefined {
  if (network.state === "deleting" || network.configOnly || network.driverState === undefined)
    return undefined;
  const driverState = driverOf(context, network.driver).refreshState?.(driverNetwork(network));
  return driverState === undefined ? undefined : { ...network, driverState };
}

/** Withdraws the IPv6 addresses of those `endpoints` whose containers have disabled IPv6. Never rejects. */
export async function followDisabledIpv6(
  context: CnmContext,
  endpoints: readonly EndpointRecord[],
): Promise<void> {
  for (const endpoint of endpoints.filter(isConnected)) {
    try {
      const id = ifIpv6DisabledLater(context, endpoint)?.join.sandbox;
      if (id === undefined) continue;
      await changeSandbox(context, id, (current) => ({
        ...current,
        endpoints: current.endpoints.map((one) => ifIpv6DisabledLater(context, one) ?? one),
      }));
    } catch (error) {
      context.events.emit({ event: "follow-failed", what: `IPv6 of ${endpoint.name}`, error });
    }
  }
}
