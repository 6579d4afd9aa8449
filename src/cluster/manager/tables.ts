import { WeftError } from "../../core/index.ts";
import type { AnyTable } from "../cluster-table.ts";
import { pluginTables } from "../plugins/records.ts";
import { broadcastTable, questionTable } from "../questions/question.ts";
import { seenTable } from "../wireguard/seen-table.ts";
import { addressTables } from "./addresses.ts";
import { instanceTable } from "./clones.ts";
import { clusterTable, fabricTable, leaderTable } from "./cluster-records.ts";
import { nodeKeysTable } from "./node-keys.ts";
import { statusTables } from "./node-status.ts";
import { networkTable, nodeTable, removedManagerTable, retiredTable } from "./records.ts";
import { singleUseTokenTable } from "./single-use-tokens.ts";

const builtinTables: readonly AnyTable[] = [
  ...[clusterTable, fabricTable, leaderTable, singleUseTokenTable],
  ...[nodeTable, removedManagerTable, nodeKeysTable, instanceTable, seenTable, ...statusTables],
  ...[networkTable, retiredTable, ...addressTables, ...pluginTables],
  ...[broadcastTable, questionTable],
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
    throw new WeftError("INTERNAL", `two tables have the folder ${duplicate.keyPrefix}`);
  return tables;
}
