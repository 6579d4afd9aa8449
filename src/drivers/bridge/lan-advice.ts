// A user who gives a bridge network the subnet of the host's own link mostly wants containers on that LAN.

import { addressPart, familyOf, type InterfaceAddress, type IpAddress, networkOf } from "../../core/index.ts";
import type { BridgeFacts } from "./facts.ts";
import { bridgeOption } from "./options.ts";

type Facts = Pick<BridgeFacts, "parents" | "routersOn" | "underlayPorts">;

/** The bridge that the advice creates. */
const newBridge = "br-lan";

/**
 * Returns sentences with the commands that put a network on the LAN of a link on which the host has addresses. Undefined if the
 * link leads to no LAN, such as a VPN or another engine's bridge.
 */
export function lanAdvice(network: string, name: string, facts: Facts): string | undefined {
  const link = facts.parents.link(name);
  const addresses = facts.parents.addressesOn(name);
  if (link?.mac === undefined || link.loopback || addresses.length === 0) return undefined;
  const routers = facts.routersOn(name);
  const lans = addresses
    .filter((address, at) => addresses.findIndex((one) => familyOf(one) === familyOf(address)) === at)
    .map((address) => ({ address, router: routers.find((one) => familyOf(one) === familyOf(address)) }));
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
    ...addresses.flatMap((one) => [
      `ip address del ${one} dev ${name}`,
      `ip address add ${one} dev ${newBridge}`,
    ]),
    ...lans.flatMap(({ router }) =>
      router === undefined ? [] : `ip route replace default via ${router} dev ${newBridge}`,
    ),
  ];
  return [
    `For containers on that LAN, run \`${macvlan}\`, on Wi-Fi with -d ipvlan`,
    `If this host has to reach them too, move its addresses to a bridge until the next boot with \`${move.join(" && ")}\`, and run \`${onBridge(newBridge)}\``,
    range,
  ].join(". ");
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
