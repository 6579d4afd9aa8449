import { addressPart, type IpAddress, minMtu } from "../core/index.ts";
import type { HostFacts } from "../linux/facts/index.ts";

/** Returns the MTU of the link that has the given local address. */
export function linkMtuOf(facts: HostFacts, address: IpAddress): number {
  const links = new Set(facts.hostSubnets().flatMap(({ link }) => link ?? []));
  const link = [...links].find((name) => facts.addressesOn(name).some((one) => addressPart(one) === address));
  const mtu = link === undefined ? undefined : facts.link(link)?.mtu;
  return Math.max(minMtu.ipv6, mtu ?? ethernetMtu);
}

const ethernetMtu = 1500;
/** IPv6, UDP and WireGuard headers plus the auth tag. On IPv4, the 20 spare bytes cover PPPoE. */
const wireguardBytes = 40 + 8 + 16 + 16;

/** Returns the WireGuard MTU for the link with `address`. Very low link MTUs cause fragmentation. */
export function wireguardMtuOf(facts: HostFacts, address: IpAddress): number {
  return Math.max(minMtu.ipv6, linkMtuOf(facts, address) - wireguardBytes);
}
