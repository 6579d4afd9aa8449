import { FileBundle } from "../../../src/api/index.ts";
import type { RecordKind } from "../../../src/core/store/index.ts";
import { clusterTables } from "../../../src/daemon/stored-records.ts";
import { type Shape, shapeOf } from "./shape.ts";
import type { Snapshot } from "./snapshot.ts";
import { valuesOf } from "./sources.ts";

/** Describes a kind of record and its indexes. */
export function recordShape({ schema, indexPrefixes = [] }: RecordKind): Shape {
  // The state of each built-in driver is a format of its own, and other drivers choose theirs.
  const isFreeForm = (path: string) => path === "record.driverState{string}";
  const indexes = indexPrefixes.map((prefix) => [`index ${prefix}`, "true"]);
  return { ...shapeOf({ record: schema }, { isFreeForm }), ...Object.fromEntries(indexes) };
}

/** The managers' records. They are both stored and read by other nodes, so both snapshots include them. */
export async function clusterFormats(): Promise<Snapshot> {
  const tables = clusterTables.map((table) => {
    const audience = table.isEphemeral ? `${table.audience}, in memory` : table.audience;
    return [`cluster table ${table.keyPrefix}`, { shape: { audience, ...recordShape(table) } }];
  });
  return {
    ...Object.fromEntries(tables),
    "cluster settings key": {
      shape: await valuesOf("src/cluster/records/cluster-records.ts", "settingsKey"),
    },
    "file bundle in a secret's data": { shape: shapeOf({ bundle: FileBundle }) },
  };
}
