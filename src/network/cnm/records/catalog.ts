import type { z } from "zod";
import type { RecordKind } from "../../../core/store/index.ts";
import { journalTable } from "../../../linux/reconciler/index.ts";
import { BridgeState, OverlayState, ParentNetworkState } from "../../drivers/index.ts";
import { leaseRecords } from "../../ipam/index.ts";
import { Tables, tableNames } from "./tables.ts";

/** Returns the kinds of records that the controller itself writes. */
export function controllerRecords(): readonly RecordKind[] {
  const tables = new Tables();
  return [...tableNames.map((name) => tables[name].stored), journalTable, leaseRecords];
}

/** The schema of `NetworkRecord.driverState` for each built-in driver that has any state. */
export const driverStates: ReadonlyMap<string, z.ZodType> = new Map<string, z.ZodType>([
  ["bridge", BridgeState],
  ["overlay", OverlayState],
  ["macvlan", ParentNetworkState],
  ["ipvlan", ParentNetworkState],
]);
