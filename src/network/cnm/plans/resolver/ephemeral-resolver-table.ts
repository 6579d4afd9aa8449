import type { Id } from "../../../../core/index.ts";
import { EphemeralTables, type Identity, type NftTableObject } from "../../../../linux/kernel/index.ts";
import { NETLINK_NETFILTER, NetlinkSocket } from "../../../../linux/kernel/netlink/index.ts";
import {
  type ResourceHandler,
  type ResourceObject,
  resourceRanks,
} from "../../../../linux/reconciler/index.ts";

const type = "dns-redirect";
/** Must differ from the reconciler's table names, or the reconciler would delete it as stale. */
const tableName = "weft-resolver";

/**
 * Ties the DNS redirect table to the lifetime of this process. While weft is down, queries then fall through
 * to the container engine's resolver at the same address.
 */
export function ephemeralResolverTable(
  sandbox: Id,
  table: NftTableObject,
  within: readonly Identity[],
): ResourceObject {
  return { kind: "resource", type, id: sandbox, spec: table, within };
}

export function resolverTableHandler(): ResourceHandler {
  const loaded = new Map<string, EphemeralTables>();
  return {
    type,
    rank: resourceRanks.view,
    acquire: async ({ id, spec }) => {
      const { netns, definition } = spec as NftTableObject; // always built by ephemeralResolverTable
      const tables = new EphemeralTables(NetlinkSocket.openAt(netns, NETLINK_NETFILTER));
      try {
        tables.add({ ...definition, table: tableName });
      } catch (error) {
        await tables.close();
        throw error;
      }
      loaded.set(id, tables);
    },
    release: async ({ id }) => {
      await loaded.get(id)?.close();
      loaded.delete(id);
    },
  };
}
