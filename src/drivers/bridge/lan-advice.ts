// A user who gives a bridge network the subnet of the host's own link mostly wants containers on that LAN.

import {
  addressPart,
  contains,
  familyOf,
  type InterfaceAddress,
  type IpAddress,
  isLinkLocal,
  networkOf,
  sizeOf,
} from "../../core/index.ts";
import type { DriverNetwork } from "../contract.ts";
import type { BridgeFacts } from "./facts.ts";
import { bridgeOption } from "./options.ts";

/** The network that the user has asked for. */
export interface AskedNetwork {
  readonly name: string;
  readonly pools: readonly Pick<DriverNetwork["pools"][number], "pool">[];
}

type Facts = Pick<BridgeFacts, "parents" | "routersOn" | "underlayPorts">;

/** The bridge that the advice creates. */
const newBridge = "br-lan";

/**
 * Returns sentences with the commands that put a network on the LAN of a link on which the host has addresses. Undefined if the
 * link leads to no LAN, such as a VPN or another engine's bridge.
 */
export function lanAdvice(
  { name: network, pools }: AskedNetwork,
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
  const range = "Add an --ip-range that no DHCP server uses";

  if (link.kind === "bridge") {
    const isOnWire = facts.underlayPorts(name).some((port) => facts.parents.link(port)?.kind !== "veth");
    return isOnWire ? `For containers on that LAN, run \`${onBridge(name)}\`. ${range}` : undefined;
  }
  const macvlan = createCommand(network, lans, [`-d macvlan -o parent=${name}`], ({ router }) =>
    router === undefined ? [] : [`--gateway ${router}`],
  );
  const move = [
    `ip link add ${newBridge} address ${link.mac} up type bridge`,
    `ip link set ${name} master ${newBridge}`,
    ...addresses.map((one) => `ip address add ${one} dev ${newBridge}`),
    // Linux may delete all addresses of a subnet with the first one. A command for the second one would then fail.
    `ip address flush dev ${name}`,
    ...routers.map((router) => `ip route replace default via ${router} dev ${newBridge}`),
  ];
  return [
    `For containers on that LAN, run \`${macvlan}\`, on Wi-Fi with -d ipvlan`,
    `If this host has to reach them too, move its addresses to a bridge until the next boot with \`${move.join(" && ")}\`, and run \`${onBridge(newBridge)}\``,
    `These commands do not move other routes of ${name}, nor a DHCP client or network manager: set those up for ${newBridge} yourself`,
    `Containers on networks with NAT have no way out through ${newBridge}`,
    range,
  ].join(". ");
}

/** Returns one address of each family: that in a subnet of the user's network, or else the first one whose subnet has room for containers. */
function chooseAddresses(
  addresses: readonly InterfaceAddress[],
  pools: AskedNetwork["pools"],
): readonly InterfaceAddress[] {
  const roomy = addresses.filter((address) => sizeOf(networkOf(address)) > 2n);
  const asked = roomy.filter((address) => pools.some(({ pool }) => pool === networkOf(address)));
  return [4, 6].flatMap(
    (family) => [...asked, ...roomy].find((address) => familyOf(address) === family) ?? [],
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

/** The host's address in one subnet of a LAN, and the router there. */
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
