import type { Id } from "../../../core/index.ts";
import { HeldTables, type Identity, type NftTableObject } from "../../../linux/kernel/index.ts";
import { NETLINK_NETFILTER, NetlinkSocket } from "../../../linux/kernel/netlink/index.ts";
import { type HeldHandler, type HeldObject, heldRanks } from "../../../linux/reconciler/index.ts";

const type = "dns-redirect";
/** Must differ from the reconciler's table names, or the reconciler would delete it as stale. */
const tableName = "weft-resolver";

/**
 * Ties the DNS redirect table to the lifetime of this process. While weft is down, queries then fall through
 * to the container engine's resolver at the same address.
 */
export function heldResolverTable(
  sandbox: Id,
  table: NftTableObject,
  within: readonly Identity[],
): HeldObject {
  return { kind: "held", type, id: sandbox, spec: table, within };
}

export function resolverTableHandler(): HeldHandler {
  const held = new Map<string, HeldTables>();
  return {
    type,
    rank: heldRanks.view,
    acquire: async ({ id, spec }) => {
      const { netns, definition } = spec as NftTableObject; // always built by heldResolverTable
      const tables = new HeldTables(NetlinkSocket.openAt(netns, NETLINK_NETFILTER));
      try {
        tables.add({ ...definition, table: tableName });
      } catch (error) {
        await tables.close();
        throw error;
      }
      held.set(id, tables);
    },
    release: async ({ id }) => {
      await held.get(id)?.close();
      held.delete(id);
    },
  };
}
