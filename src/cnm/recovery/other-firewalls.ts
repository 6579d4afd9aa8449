import { deepEqual } from "../../core/index.ts";
import { hostNetns } from "../../kernel/index.ts";
import type { Changes, OwnerId, Wanted } from "../../plan/index.ts";
import type { Context } from "../context.ts";

/** Prefix of the owners of host-wide objects, which all networks need together. */
const hostOwners = "host:";

/**
 * Sysctls that apply the IP firewall rules to bridged frames. They exist only while the module br_netfilter is loaded.
 */
const bridgeNetfilterKeys = ["net/bridge/bridge-nf-call-iptables", "net/bridge/bridge-nf-call-ip6tables"];

/** Detects the firewalls of other programs on the host. Throws KernelError. */
export function detectFirewalls({ facts, otherFirewalls, keepBridgeNetfilter }: Context): void {
  otherFirewalls.chains = facts.foreignForwardChains();
  const alone = otherFirewalls.chains.length === 0 && !facts.usesLegacyIptables();
  otherFirewalls.idleBridgeNetfilter =
    alone && !keepBridgeNetfilter ? bridgeNetfilterKeys.filter((key) => facts.sysctl(key) !== undefined) : [];
}

/**
 * Returns the host-wide objects that weft needs because of other firewalls, while it has a network whose traffic the
 * host forwards:
 *
 * - an accept rule before each catch-all of another firewall for forwarded packets. Each rule has an owner of its own,
 *   because a chain can refuse changes.
 * - bridge-nf-call-iptables turned off, if no other firewall might need it. weft's own isolation does not.
 */
export function firewallChange(context: Context): Changes {
  const { chains, idleBridgeNetfilter, owners } = context.otherFirewalls;
  const change = new Map<OwnerId, readonly Wanted[]>([...owners].map((owner) => [owner, []]));
  if (!forwards(context)) return change;
  for (const { family, table, acceptIn: chain } of chains) {
    if (chain === undefined) continue;
    change.set(`${hostOwners}${family} ${table} ${chain}`, [
      { object: { kind: "accept-rule", netns: hostNetns, family, table, chain } },
    ]);
  }
  const sysctls = idleBridgeNetfilter.map(
    (key): Wanted => ({ object: { kind: "sysctl", netns: hostNetns, key, value: "0" } }),
  );
  if (sysctls.length > 0) change.set(`${hostOwners}br_netfilter`, sysctls);
  return change;
}

/** Applies {@link firewallChange} to the host. Failures are reported as events. */
export async function applyFirewallChange(context: Context): Promise<void> {
  const { reconciler, events, otherFirewalls } = context;
  for (const [owner, wanted] of firewallChange(context)) {
    if (wanted.length === 0) otherFirewalls.owners.delete(owner);
    else otherFirewalls.owners.add(owner);
    if (deepEqual(wanted, reconciler.desired.wantedBy(owner))) continue;
    try {
      await reconciler.change(new Map([[owner, wanted]]));
      otherFirewalls.refused.delete(owner);
    } catch (error) {
      if (!otherFirewalls.refused.has(owner)) events.emit({ event: "follow-failed", what: owner, error });
      otherFirewalls.refused.add(owner); // retried with the next change, but reported only once
      otherFirewalls.owners.add(owner); // even if it wants nothing: its objects could not be removed
    }
  }
}

/** Whether there is a network whose traffic the host forwards. */
function forwards({ tables, drivers }: Context): boolean {
  for (const { state, driver } of tables.networks.all())
    if (state !== "deleting" && drivers.get(driver)?.capabilities.forwards === true) return true;
  return false;
}
