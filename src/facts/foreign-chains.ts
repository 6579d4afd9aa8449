import { chainForAcceptRule, type ForwardFamily, isForwardFamily, isOwnTable } from "../kernel/index.ts";
import { type NetlinkSocket, nftables } from "../kernel/netlink/index.ts";

const { listAllChains, listTables } = nftables;

/** A base chain of another program that filters the packets which this host forwards. */
export interface ForeignChain {
  readonly family: ForwardFamily;
  readonly table: string;
  readonly chain: string;
  /**
   * The chain in which weft's accept rule has to stand: this one, or one that it calls. Absent if the firewall has no
   * catch-all here, that is, if it accepts the packets for which it has no specific rule.
   */
  readonly acceptIn?: string;
}

/**
 * Returns the base chains of type filter on the forward hook, in tables that are not weft's and that see forwarded
 * packets. Dormant tables are left out, because they filter nothing. Throws KernelError.
 */
export function foreignForwardChains(socket: NetlinkSocket): readonly ForeignChain[] {
  const tables = listTables(socket).filter(
    ({ table, family, flags }) =>
      !isOwnTable(table) && isForwardFamily(family) && !flags?.includes("dormant"),
  );
  if (tables.length === 0) return [];
  const awake = new Set(tables.map(({ family, table }) => `${family} ${table}`));
  return listAllChains(socket).flatMap((base): ForeignChain[] => {
    const { family, table, chain, hook } = base;
    if (hook?.hook !== "forward" || hook.type !== "filter") return [];
    if (!isForwardFamily(family) || !awake.has(`${family} ${table}`)) return [];
    const acceptIn = chainForAcceptRule(socket, base);
    return [{ family, table, chain, ...(acceptIn === undefined ? {} : { acceptIn }) }];
  });
}
