// IPv6 for the routing mesh on an IPv4-only overlay. NAT can't change a packet's family, so a task needs an
// IPv6 address to see an IPv6 client's own. Each host and task derives one from its IPv4 address. Nothing is
// allocated, named or shown to a container engine, so the network stays IPv4-only for every other purpose.

import {
  addressFromBytes,
  addressPart,
  addressToBytes,
  type Id,
  type InterfaceAddress,
  type IpAddress,
  interfaceAddress,
  isIpv4,
  minMtu,
  networkOf,
  type Prefix,
  parseAddress,
} from "../../../core/index.ts";
import type { DriverNetwork } from "../contract.ts";
import type { DriverState } from "../results.ts";
import { overlayStateOf } from "./facts.ts";
import { isClosed, overlayMtu } from "./options.ts";

/** Returns the unique local address (RFC 4193) that stands for `ipv4`: 56 bits of the network ID, then `ipv4`. */
export function meshIpv6Address(network: Id, ipv4: IpAddress): InterfaceAddress {
  const prefix = Buffer.from(`fd${network.slice(0, 14)}00000000`, "hex");
  return interfaceAddress(addressFromBytes(Buffer.concat([prefix, addressToBytes(ipv4)])), 96);
}

/** Returns the subnet that contains all of a network's {@link meshIpv6Address} results. */
export function meshIpv6Subnet(network: Id): Prefix {
  return networkOf(meshIpv6Address(network, parseAddress("0.0.0.0")));
}

/** Whether an overlay lacks IPv6 of its own, and could carry the mesh's IPv6 traffic on this host. */
export function supportsMeshIpv6(network: DriverNetwork): boolean {
  const { ipv6Available, node } = overlayStateOf(network);
  if (network.ipv6 || network.internal || isClosed(network)) return false;
  return ipv6Available && overlayMtu(network, node) >= minMtu.ipv6;
}

/** Whether this host has set up a network's bridge for the mesh's IPv6 traffic. */
export function hasMeshIpv6({ driverState }: { readonly driverState?: DriverState | undefined }): boolean {
  return driverState?.meshIpv6 === true;
}

/** Adds the mesh's IPv6 subnet to the bridge network behind an overlay, so it gets the usual dual-stack rules. */
export function withMeshIpv6(bridged: DriverNetwork): DriverNetwork {
  const [ipv4] = bridged.pools.flatMap(({ gateway }) => (gateway ? addressPart(gateway) : [])).filter(isIpv4);
  const gateway = ipv4 && meshIpv6Address(bridged.id, ipv4);
  const pool = { family: 6, pool: meshIpv6Subnet(bridged.id), gateway, auxAddresses: {} } as const;
  return { ...bridged, ipv6: true, pools: [...bridged.pools, pool] };
}
