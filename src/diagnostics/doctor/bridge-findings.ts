import { defineFindings, type Finding } from "../../api/index.ts";
import { addressPart, contains, familyOf, type Prefix } from "../../core/index.ts";
import type { HostFacts } from "../../linux/facts/index.ts";
import type { RoutedSubnet } from "./overlap-findings.ts";

const finding = defineFindings({
  "network-route/not-via-bridge": (a: {
    address: string;
    link: string | undefined;
    subnet: Prefix;
    bridge: string;
  }) => [
    "problem",
    `the host ${a.link === undefined ? `has no route to ${a.address}` : `routes traffic for ${a.address} via ${a.link}`}, which breaks published ports and container connections`,
    `if the route is missing, run ip -${familyOf(a.subnet)} route add ${a.subnet} dev ${a.bridge}; if a VPN rule takes precedence, run ip -${familyOf(a.subnet)} rule add to ${a.subnet} lookup main priority 100`,
  ],
  "gateway-arp/ignored": (a: { bridge: string; settings: readonly string[] }) => [
    "problem",
    `the host ignores ARP requests on ${a.bridge}, so containers cannot reach their gateway and published ports do not work`,
    `run sysctl -w ${a.settings.join(" ")}, and set arp_ignore only on interfaces that need it`,
  ],
});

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
    // Skip bridges with no address in the subnet. If that is unintended, `weft drift` reports it.
    if (bridge === undefined || !facts.addressesOn(bridge).some((own) => contains(subnet, addressPart(own))))
      return [];
    const link = facts.linkTo(address);
    if (link === bridge) return [];
    return finding("network-route/not-via-bridge", network.name, { address, link, subnet, bridge });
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
    return finding("gateway-arp/ignored", name, { bridge, settings });
  });
}
