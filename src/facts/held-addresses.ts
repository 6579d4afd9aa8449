import { addressPart, type IpAddress } from "../core/index.ts";
import {
  type AddressGuard,
  type AddressProbe,
  type AddressProber,
  type HeldAddress,
  noGuard,
} from "../kernel/index.ts";
import { type NetlinkSocket, rtnetlink } from "../kernel/netlink/index.ts";

const { getLink, IFF_RUNNING, listAddresses } = rtnetlink;

/**
 * Returns which of the given addresses are in use on link `name`. The host doesn't receive its own probes, so
 * its addresses are read from the link. The rest are probed, unless the link is down. `socket` must be in the
 * prober's namespace. Rejects with ABORTED or KernelError.
 */
export async function heldAddresses(
  socket: NetlinkSocket,
  prober: AddressProber,
  name: string,
  probe: AddressProbe,
): Promise<readonly HeldAddress[]> {
  const link = getLink(socket, name);
  if (link?.mac === undefined || probe.addresses.length === 0) return [];
  const { index, mac, up, flags } = link;
  const ofLink = new Set<IpAddress>();
  for (const { address } of listAddresses(socket, { link: index })) ofLink.add(addressPart(address));
  const own = probe.addresses.filter((address) => ofLink.has(address));
  const held = own.map((address) => ({ address, mac }));
  const silent = !up || (flags & IFF_RUNNING) === 0;
  const rest = probe.addresses.filter((address) => !ofLink.has(address));
  if (silent || rest.length === 0 || probe.isEnough?.(held) === true) return held;
  const { isEnough } = probe;
  const answered = await prober.probe(
    { index, mac },
    {
      ...probe,
      addresses: rest,
      ...(isEnough === undefined ? {} : { isEnough: (others) => isEnough([...held, ...others]) }),
    },
  );
  return [...held, ...answered];
}

/**
 * Watches for other machines claiming addresses that {@link heldAddresses} found free. Does nothing if the
 * link is down or has no MAC address. Throws KernelError.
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
