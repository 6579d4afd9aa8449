import { hostNetns } from "../../../linux/kernel/index.ts";
import type { Changes, OwnerId, Wanted } from "../../../linux/reconciler/index.ts";
import { planDockerBridges, planUplinkBridges } from "../../drivers/index.ts";
import { planUplink } from "../../fast-path/index.ts";
import type { CnmContext } from "../context/context.ts";

/** Owner ID prefix for host-wide objects shared by all networks. */
const hostOwners = "host:";

/**
 * Plans the host-wide objects needed to coexist with other firewalls while the host forwards traffic for any
 * network:
 *
 * - An accept rule ahead of each catch-all forward rule. Each accept rule has its own owner, because
 *   updating one of the chains may fail.
 * - The host's uplink bridges. The accept rules allow no new connections to any other bridge.
 * - The fast path on the host's own interfaces.
 * - The bridges that older Docker versions leave open.
 * - bridge-nf-call-iptables=0, unless another firewall might need this sysctl enabled. weft does not need
 *   it to isolate networks.
 */
export function firewallChange(context: CnmContext): Changes {
  const { chains, uplinkBridges, idleBridgeNetfilter, owners } = context.otherFirewalls;
  const change = new Map<OwnerId, readonly Wanted[]>([...owners].map((owner) => [owner, []]));
  if (!forwards(context)) return change;
  for (const { family, table, acceptIn: chain } of chains) {
    if (chain === undefined) continue;
    change.set(`${hostOwners}${family} ${table} ${chain}`, [
      { object: { kind: "accept-rule", netns: hostNetns, family, table, chain } },
    ]);
  }
  if (uplinkBridges.length > 0) change.set(`${hostOwners}uplink bridges`, planUplinkBridges(uplinkBridges));
  const programs = context.fastPathPrograms;
  if (programs !== undefined)
    for (const link of context.facts.ethernetUplinks())
      change.set(`${hostOwners}fast path on ${link}`, planUplink(programs, link));
  const open = [...new Set(chains.flatMap(({ openDockerBridges = [] }) => openDockerBridges))];
  if (open.length > 0) change.set(`${hostOwners}Docker's bridges`, planDockerBridges(open));
  const sysctls = idleBridgeNetfilter.map(
    (key): Wanted => ({ object: { kind: "sysctl", netns: hostNetns, key, value: "0", isTuning: true } }),
  );
  if (sysctls.length > 0) change.set(`${hostOwners}br_netfilter`, sysctls);
  return change;
}

/** Whether the host forwards traffic for any network or acts as a WireGuard relay. */
function forwards({ tables, drivers, cluster }: CnmContext): boolean {
  for (const { state, driver } of tables.networks.all())
    if (state !== "deleting" && drivers.get(driver)?.capabilities.forwards === true) return true;
  const wireguard = cluster?.wireguard();
  return wireguard?.relays.some(({ number }) => number === wireguard.number) ?? false;
}
