import { WeftError } from "../../core/index.ts";
import { singleUseTokenTable } from "../ca/single-use-tokens.ts";
import { instanceTable } from "../membership/clones.ts";
import { nodeKeyTable } from "../membership/node-keys.ts";
import { addressTables } from "../records/addresses.ts";
import { clusterTable, fabricTable, leaderTable } from "../records/cluster-records.ts";
import type { AnyTable } from "../records/cluster-table.ts";
import { statusTables } from "../records/node-status.ts";
import { pluginTables } from "../records/plugin-records.ts";
import { networkTable, nodeTable, removedManagerTable, retiredTable } from "../records/records.ts";
import { seenTable } from "../records/seen-table.ts";

const builtinTables: readonly AnyTable[] = [
  ...[clusterTable, fabricTable, leaderTable, singleUseTokenTable],
  ...[nodeTable, removedManagerTable, nodeKeyTable, instanceTable, seenTable, ...statusTables],
  ...[networkTable, retiredTable, ...addressTables, ...pluginTables],
];

/** Returns the built-in tables plus those of `features`. Throws INTERNAL on a duplicate name. */
export function tablesWith(
  features: readonly { readonly tables: readonly AnyTable[] }[],
): readonly AnyTable[] {
  const tables = [...builtinTables, ...features.flatMap((feature) => feature.tables)];
  const duplicate = tables.find(
    ({ keyPrefix }, at) => tables.findIndex((other) => other.keyPrefix === keyPrefix) !== at,
  );
  if (duplicate !== undefined)
    throw new WeftError("INTERNAL", `duplicate table prefix ${duplicate.keyPrefix}`);
  return tables;
}
