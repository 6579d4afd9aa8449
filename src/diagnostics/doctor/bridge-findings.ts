import { checkOf, type Finding } from "../../api/index.ts";
import { addressPart, contains, familyOf } from "../../core/index.ts";
import type { HostFacts } from "../../linux/facts/index.ts";
import type { RoutedSubnet } from "./overlap-findings.ts";

/**
 * Checks that the host still routes to each network's containers via its bridge. The kernel creates that
 * route, so the reconciler doesn't manage it. A full-tunnel VPN can also override it with a rule that
 * precedes the `main` table.
 */
export function bridgeRouteFindings(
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
    // Some networks deliberately have no host address. `weft drift` reports one that is missing by accident.
    if (bridge === undefined || !facts.addressesOn(bridge).some((own) => contains(subnet, addressPart(own))))
      return [];
    const link = facts.linkTo(address);
    if (link === bridge) return [];
    const ip = `ip -${familyOf(subnet)}`;
    const symptom =
      link === undefined ? `has no route to ${address}` : `routes traffic for ${address} via ${link}`;
    return {
      ...checkOf("network-route", network.name),
      Level: "problem",
      Found: `the host ${symptom}, which breaks published ports and container connections`,
      Advice: `if the route is missing, run ${ip} route add ${subnet} dev ${bridge}; if a VPN rule takes precedence, run ${ip} rule add to ${subnet} lookup main priority 100`,
    };
  });
}

/**
 * The `arp_ignore` value that disables all ARP replies (https://docs.kernel.org/networking/ip-sysctl.html).
 */
const arpIgnoreAll = 8;

/** The bridge that Docker containers with published ports use as their gateway. */
const dockerBridge = "docker_gwbridge";

/** Reports bridges where the host ignores ARP. Linux uses the max of the `all` and per-link values. */
export function arpFindings(
  facts: Pick<HostFacts, "sysctl">,
  subnets: readonly RoutedSubnet[],
): readonly Finding[] {
  const keyOf = (link: string) => `net/ipv4/conf/${link}/arp_ignore`;
  const levelOf = (link: string) => Number(facts.sysctl(keyOf(link)) ?? 0);
  const own = subnets
    .filter(({ network, subnet }) => familyOf(subnet) === 4 && network.endpoints().length > 0)
    .map(({ network }) => ({ name: network.name, bridge: network.status().interfaceName }));
  return [...own, { name: dockerBridge, bridge: dockerBridge }].flatMap(({ name, bridge }) => {
    if (bridge === undefined || facts.sysctl(keyOf(bridge)) === undefined) return [];
    const links = ["all", bridge];
    if (Math.max(...links.map(levelOf)) !== arpIgnoreAll) return [];
    const settings = links.filter((link) => levelOf(link) === arpIgnoreAll).map((link) => `${keyOf(link)}=0`);
    return {
      ...checkOf("gateway-arp", name),
      Level: "problem",
      Found: `the host ignores ARP requests on ${bridge}, so containers cannot reach their gateway and published ports do not work`,
      Advice: `run sysctl -w ${settings.join(" ")}, and set arp_ignore only on interfaces that need it`,
    };
  });
}
