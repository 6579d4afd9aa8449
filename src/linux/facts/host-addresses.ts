import { addressPart, contains, type IpAddress } from "../../core/index.ts";
import { isOwnLink } from "../kernel/index.ts";
import { type NetlinkSocket, rtnetlink } from "../kernel/netlink/index.ts";

const { getLink, listAddresses, listRules } = rtnetlink;

export interface HostAddress {
  readonly address: IpAddress;
  /**
   * The table that policy routing selects for this source address (`ip rule from ADDRESS`). Set only if
   * container traffic isn't routed through the same table.
   */
  readonly table?: number;
}

/** The built-in routing tables: local, main and default. */
const builtinTables: readonly (number | undefined)[] = [255, 254, 253];

/** Returns the addresses of all links in the socket's namespace. Throws KernelError. */
export function readHostAddresses(socket: NetlinkSocket): readonly HostAddress[] {
  const addresses = listAddresses(socket).map(({ address, link }) => ({
    address: addressPart(address),
    link,
  }));
  const rules = listRules(socket).filter(
    ({ action, table }) => action === "lookup" && !builtinTables.includes(table),
  );
  // Look up single links, because a dump grows with the number of containers.
  const isOwn = (index: number) => {
    const link = getLink(socket, index);
    return link !== undefined && isOwnLink(link);
  };
  // Container traffic can be matched by an fwmark rule or by a rule for the container subnet.
  const forSandboxes = rules.filter(
    ({ mark, from }) =>
      mark !== undefined ||
      (from !== undefined && addresses.some(({ address, link }) => contains(from, address) && isOwn(link))),
  );
  const forHost = rules.filter(
    (rule) => !forSandboxes.some((one) => one.table === rule.table && one.family === rule.family),
  );
  return addresses.map(({ address }) => {
    const table = forHost.find(({ from }) => from !== undefined && contains(from, address))?.table;
    return table === undefined ? { address } : { address, table };
  });
}
