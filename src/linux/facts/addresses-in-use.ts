import { addressPart, type IpAddress } from "../../core/index.ts";
import {
  type AddressConflict,
  type AddressGuard,
  type AddressProbe,
  type AddressProber,
  noGuard,
} from "../kernel/index.ts";
import { type NetlinkSocket, rtnetlink } from "../kernel/netlink/index.ts";

const { getLink, IFF_RUNNING, listAddresses } = rtnetlink;

/**
 * Returns which of the given addresses are in use on link `name`. The host doesn't receive its own probes, so
 * its addresses are read from the link. The rest are probed, unless the link is down. `socket` must be in the
 * prober's namespace. Rejects with ABORTED or KernelError.
 */
export async function addressesInUse(
  socket: NetlinkSocket,
  prober: AddressProber,
  name: string,
  probe: AddressProbe,
): Promise<readonly AddressConflict[]> {
  const link = getLink(socket, name);
  if (link?.mac === undefined || probe.addresses.length === 0) return [];
  const { index, mac, up, flags } = link;
  const onLink = new Set<IpAddress>();
  for (const { address } of listAddresses(socket, { link: index })) onLink.add(addressPart(address));
  const own = probe.addresses.filter((address) => onLink.has(address));
  const inUse = own.map((address) => ({ address, mac }));
  const isDown = !up || (flags & IFF_RUNNING) === 0;
  const rest = probe.addresses.filter((address) => !onLink.has(address));
  if (isDown || rest.length === 0 || probe.shouldStop?.(inUse) === true) return inUse;
  const { shouldStop } = probe;
  const replied = await prober.probe(
    { index, mac },
    {
      ...probe,
      addresses: rest,
      ...(shouldStop === undefined ? {} : { shouldStop: (others) => shouldStop([...inUse, ...others]) }),
    },
  );
  return [...inUse, ...replied];
}

/**
 * Watches for other machines claiming addresses that {@link addressesInUse} reported as free. Does nothing if
 * the link is down or has no MAC address. Throws KernelError.
 */
export function guardAddresses(
  socket: NetlinkSocket,
  prober: AddressProber,
  name: string,
  probe: Pick<AddressProbe, "addresses" | "ours">,
): AddressGuard {
  const link = getLink(socket, name);
  if (link?.mac === undefined || !link.up || probe.addresses.length === 0) return noGuard;
  return prober.guard({ index: link.index, mac: link.mac }, probe);
}
