import {
  chainForAcceptRule,
  type ForwardFamily,
  isForwardFamily,
  isOwnTable,
  traceTablePrefix,
} from "../kernel/index.ts";
import { type NetlinkSocket, nftables } from "../kernel/netlink/index.ts";

const { listAllChains, listRules, listTables } = nftables;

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
  /**
   * The bridges of Docker 27 or older, if the chain has no catch-all. These versions close a container's other ports only by the
   * chain's policy, and set it only if they have to turn forwarding on themselves. Absent if there are none.
   */
  readonly openDockerBridges?: readonly string[];
}

/**
 * Returns the base chains of type filter on the forward hook, in tables that are not weft's and that see forwarded
 * packets. Dormant tables are left out, because they filter nothing. Throws KernelError.
 */
export function foreignForwardChains(socket: NetlinkSocket): readonly ForeignChain[] {
  const tables = listTables(socket).filter(
    ({ table, family, flags }) =>
      !isOwnTable(table) &&
      !table.startsWith(traceTablePrefix) &&
      isForwardFamily(family) &&
      !flags?.includes("dormant"),
  );
  if (tables.length === 0) return [];
  const awake = new Set(tables.map(({ family, table }) => `${family} ${table}`));
  return listAllChains(socket).flatMap((base): ForeignChain[] => {
    const { family, table, chain, hook } = base;
    if (hook?.hook !== "forward" || hook.type !== "filter") return [];
    if (!isForwardFamily(family) || !awake.has(`${family} ${table}`)) return [];
    const acceptIn = chainForAcceptRule(socket, base);
    if (acceptIn !== undefined) return [{ family, table, chain, acceptIn }];
    const bridges = chain === "FORWARD" ? listRules(socket, base, chain).flatMap(dockerBridgeOf) : [];
    return [{ family, table, chain, ...(bridges.length > 0 && { openDockerBridges: bridges }) }];
  });
}

/** Returns the bridge of a rule `-o BRIDGE -j DOCKER`. Docker 28 has these rules in another chain. */
function dockerBridgeOf({ expressions }: nftables.Rule): readonly string[] {
  const [load, compare] = expressions;
  const last = expressions.at(-1);
  const isDockers = last?.kind === "verdict" && "chain" in last.verdict && last.verdict.chain === "DOCKER";
  if (!isDockers || load?.kind !== "meta" || load.key !== "oifname" || compare?.kind !== "cmp") return [];
  return [Buffer.from(compare.value, "hex").toString().replaceAll("\0", "")];
}
