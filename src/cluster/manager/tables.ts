import { WeftError } from "../../core/index.ts";
import type { AnyTable } from "../cluster-table.ts";
import { pluginTables } from "../plugins/records.ts";
import { broadcastTable, questionTable } from "../questions/question.ts";
import { seenTable } from "../wireguard/seen-table.ts";
import { addressTables } from "./addresses.ts";
import { speakerTable } from "./clones.ts";
import { clusterTable, fabricTable, leaderTable } from "./cluster-records.ts";
import { nodeKeysTable } from "./node-keys.ts";
import { statusTables } from "./node-status.ts";
import { networkTable, nodeTable, removedManagerTable, retiredTable } from "./records.ts";
import { singleUseTokenTable } from "./single-use-tokens.ts";

const ownTables: readonly AnyTable[] = [
  ...[clusterTable, fabricTable, leaderTable, singleUseTokenTable],
  ...[nodeTable, removedManagerTable, nodeKeysTable, speakerTable, seenTable, ...statusTables],
  ...[networkTable, retiredTable, ...addressTables, ...pluginTables],
  ...[broadcastTable, questionTable],
];

/** Returns the built-in tables plus those of `features`. Throws INTERNAL on a duplicate name. */
export function tablesWith(
  features: readonly { readonly tables: readonly AnyTable[] }[],
): readonly AnyTable[] {
  const tables = [...ownTables, ...features.flatMap((feature) => feature.tables)];
  const twice = tables.find(({ folder }, at) => tables.findIndex((other) => other.folder === folder) !== at);
  if (twice !== undefined) throw new WeftError("INTERNAL", `two tables have the folder ${twice.folder}`);
  return tables;
}
