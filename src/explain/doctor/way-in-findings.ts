import type { Finding } from "../../api/index.ts";
import { addressPart, contains, familyOf } from "../../core/index.ts";
import type { HostFacts } from "../../facts/index.ts";
import type { RoutedSubnet } from "./overlap-findings.ts";

/**
 * Asks the kernel whether the host still sends to each network's sandboxes by the network's bridge. The kernel made that route, so the
 * reconciler does not keep it. A VPN that takes all traffic can also win over it, by a rule before the table `main`.
 */
export function wayInFindings(
  facts: Pick<HostFacts, "addressesOn" | "linkTo">,
  subnets: readonly RoutedSubnet[],
): readonly Finding[] {
  return subnets.flatMap(({ network, subnet }) => {
    const address = network
      .endpoints()
      .flatMap((endpoint) => endpoint.record().addresses.map((one) => addressPart(one.address)))
      .find((one) => contains(subnet, one));
    if (address === undefined) return [];
    const bridge = network.status().interfaceName;
    // Some networks leave the host out on purpose. `weft drift` reports an address that is missing by accident.
    if (bridge === undefined || !facts.addressesOn(bridge).some((own) => contains(subnet, addressPart(own))))
      return [];
    const link = facts.linkTo(address);
    if (link === bridge) return [];
    const ip = `ip -${familyOf(subnet)}`;
    const way = link === undefined ? `has no route to ${address}` : `sends packets for ${address} to ${link}`;
    return {
      Check: `way into ${network.name}`,
      Level: "problem",
      Found: `the host ${way}, so published ports and connections of the sandboxes fail`,
      Advice: `if the route is gone: ${ip} route add ${subnet} dev ${bridge}; if a VPN's rule comes first: ${ip} rule add to ${subnet} lookup main priority 100`,
    };
  });
}
