import type { Id } from "../../core/index.ts";
import { holdTable, type Identity, type NftTableObject } from "../../kernel/index.ts";
import { type HeldHandler, type HeldObject, heldRanks } from "../../reconciler/index.ts";

const type = "dns-redirect";
/** Not the name of a table that the reconciler reads: it would take the table for a leftover. */
const tableName = "weft-resolver";

/**
 * Returns the resolver's table as an object that ends with weft's process. While weft is down, queries then reach the resolver that
 * the container engine has at the same address.
 */
export function heldResolverTable(
  sandbox: Id,
  table: NftTableObject,
  within: readonly Identity[],
): HeldObject {
  return { kind: "held", type, id: sandbox, spec: table, within };
}

/** Returns the handler for the objects of {@link heldResolverTable}. */
export function resolverTableHandler(): HeldHandler {
  const releases = new Map<string, () => Promise<void>>();
  return {
    type,
    rank: heldRanks.view,
    acquire: async ({ id, spec }) => {
      const { netns, definition } = spec as NftTableObject; // only heldResolverTable makes this type
      releases.set(id, holdTable(netns, { ...definition, table: tableName }));
    },
    release: async ({ id }) => {
      await releases.get(id)?.();
      releases.delete(id);
    },
  };
}
