import { addressPart, type IpAddress } from "../core/index.ts";
import { inNetnsAt, isNetns } from "../kernel/index.ts";
import { NETLINK_ROUTE, NetlinkSocket, rtnetlink } from "../kernel/netlink/index.ts";

/** A link in a sandbox that is up. */
export interface SandboxLink {
  readonly name: string;
  readonly addresses: readonly IpAddress[];
}

/** Returns the links that are up in the namespace at `path`, or undefined if there is no namespace. Throws KernelError. */
export function readSandboxLinks(path: string): readonly SandboxLink[] | undefined {
  if (!isNetns(path)) return undefined;
  const socket = inNetnsAt(path, () => NetlinkSocket.open(NETLINK_ROUTE));
  try {
    const links = rtnetlink.listLinks(socket).filter(({ up }) => up);
    const addresses = rtnetlink.listAddresses(socket);
    return links.map(({ index, name }) => ({
      name,
      addresses: addresses.filter(({ link }) => link === index).map(({ address }) => addressPart(address)),
    }));
  } finally {
    socket.close();
  }
}
