// Error hints for users who pick their LAN's subnet, and so probably want containers on that LAN.

import {
  addressPart,
  contains,
  familyOf,
  type InterfaceAddress,
  type IpAddress,
  isLinkLocal,
  networkOf,
  sizeOf,
} from "../../../core/index.ts";
import type { DriverNetwork } from "../contract.ts";
import type { BridgeFacts } from "./facts.ts";
import { bridgeOption } from "./options.ts";

export interface RequestedNetwork {
  readonly name: string;
  readonly pools: readonly Pick<DriverNetwork["pools"][number], "pool">[];
}

type Facts = Pick<BridgeFacts, "parents" | "routersOn" | "underlayPorts">;

/** Name of the bridge that the suggested commands create. */
const newBridge = "br-lan";

/**
 * Returns a hint with commands for attaching a network to a host link's LAN. Returns undefined if the link
 * isn't on a LAN, such as a VPN or another container engine's bridge.
 */
export function lanAdvice(
  { name: network, pools }: RequestedNetwork,
  name: string,
  facts: Facts,
): string | undefined {
  const link = facts.parents.link(name);
  const addresses = facts.parents.addressesOn(name);
  if (link?.mac === undefined || link.loopback) return undefined;
  const routers = facts.routersOn(name);
  const lans = chooseAddresses(addresses, pools).map((address) => ({
    address,
    router: routerOf(address, routers),
  }));
  if (lans.length === 0) return undefined;
  const onBridge = (bridge: string) =>
    createCommand(network, lans, [`-o ${bridgeOption.name}=${bridge}`], ({ address, router }) => [
      `--gateway ${addressPart(address)}`,
      ...(router === undefined ? [] : [`--aux-address DefaultGatewayIPv${familyOf(router)}=${router}`]),
    ]);
  const range = "Add an --ip-range outside any DHCP range";

  if (link.kind === "bridge") {
    const hasUplink = facts.underlayPorts(name).some((port) => facts.parents.link(port)?.kind !== "veth");
    return hasUplink ? `To put containers on that LAN, run \`${onBridge(name)}\`. ${range}` : undefined;
  }
  const macvlan = createCommand(network, lans, [`-d macvlan -o parent=${name}`], ({ router }) =>
    router === undefined ? [] : [`--gateway ${router}`],
  );
  const move = [
    `ip link add ${newBridge} address ${link.mac} up type bridge`,
    `ip link set ${name} master ${newBridge}`,
    ...addresses.map((one) => `ip address add ${one} dev ${newBridge}`),
    // Flush, because deleting a primary address can also delete its secondaries and make later deletes fail.
    `ip address flush dev ${name}`,
    ...routers.map((router) => `ip route replace default via ${router} dev ${newBridge}`),
  ];
  return [
    `To put containers on that LAN, run \`${macvlan}\` (use -d ipvlan on Wi-Fi)`,
    `If this host also needs to reach them, move its addresses to a bridge (until the next reboot) with \`${move.join(" && ")}\`, then run \`${onBridge(newBridge)}\``,
    `Any other routes, DHCP client or network manager on ${name} must be moved to ${newBridge} manually`,
    `Containers on NAT networks have no outbound access through ${newBridge}`,
    range,
  ].join(". ");
}

/** Picks one host address per family, preferring the requested subnets and skipping tiny ones. */
function chooseAddresses(
  addresses: readonly InterfaceAddress[],
  pools: RequestedNetwork["pools"],
): readonly InterfaceAddress[] {
  const usable = addresses.filter((address) => sizeOf(networkOf(address)) > 2n);
  const requested = usable.filter((address) => pools.some(({ pool }) => pool === networkOf(address)));
  return [4, 6].flatMap(
    (family) => [...requested, ...usable].find((address) => familyOf(address) === family) ?? [],
  );
}

/** Returns the router that containers in the subnet of `address` can reach. */
function routerOf(address: InterfaceAddress, routers: readonly IpAddress[]): IpAddress | undefined {
  return routers
    .filter((router) => familyOf(router) === familyOf(address))
    .find(
      (router) => contains(networkOf(address), router) || (familyOf(router) === 6 && isLinkLocal(router)),
    );
}

/** The host's address and router on one LAN subnet. */
interface Lan {
  readonly address: InterfaceAddress;
  readonly router: IpAddress | undefined;
}

function createCommand(
  network: string,
  lans: readonly Lan[],
  options: readonly string[],
  optionsOf: (lan: Lan) => readonly string[],
): string {
  const families = lans.map(({ address }) => familyOf(address));
  return [
    "weft network create",
    ...options,
    ...(families.includes(4) ? [] : ["--ipv4=false"]),
    ...(families.includes(6) ? ["--ipv6"] : []),
    ...lans.flatMap((lan) => [`--subnet ${networkOf(lan.address)}`, ...optionsOf(lan)]),
    network,
  ].join(" ");
}
