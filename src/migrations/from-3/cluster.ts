// Converts the managers' records from 1.0.0-rc.1. Every step leaves the records of 1.0.0-rc.2 as they are.

import { z } from "zod";
import type { StoreReader, Transaction } from "../../core/store/index.ts";
import { AnyRecord, developmentBuild, hasRecords, recordsIn, renamed, rewrite } from "../records.ts";
import { deriveReplicaData } from "./replica-data.ts";
import { hasReplicas, readServices } from "./services.ts";
import { deriveSharing } from "./sharing.ts";

/** Converts the records that nodes have copies of. Throws SCHEMA_TOO_OLD if they predate 1.0.0-rc.1. */
export function migrateReplica(transaction: Transaction): void {
  const nodes = [...recordsIn(transaction, "nodes/", z.looseObject({ version: z.string() })).values()];
  if (nodes.length > 0 && nodes.every(({ version }) => version.startsWith("0."))) throw developmentBuild();
  rewrite(transaction, "tasks/", z.looseObject({ status: AnyRecord }), (task) => ({
    ...task,
    status: renamed(task.status, "remarks", "detailUpdates"),
  }));
}

/** Throws SCHEMA_TOO_OLD if the records predate 1.0.0-rc.1. */
export function migrateCluster(transaction: Transaction): void {
  migrateReplica(transaction);
  for (const table of ["pool-leases/", "address-leases/"])
    rewrite(transaction, table, AnyRecord, (lease) => renamed(lease, "answer", "response"));
  rewrite(transaction, "volume-move/", AnyRecord, (move) => ({ copiedBytes: 0, totalBytes: 0, ...move }));
  if (!isFirstCandidate(transaction)) return;

  const services = readServices(transaction);
  deriveReplicaData(transaction, services);
  deriveSharing(transaction, services);
  for (const { id } of services.filter(hasReplicas))
    rewrite(transaction, `virtual-services/${id}/`, AnyRecord, (one) => ({ ...one, hasReplicas: true }));
}

/**
 * Whether the records show no trace of 1.0.0-rc.2. In that version, a missing record can be the operator's choice,
 * as after `--abandon-data`, so nothing may be derived.
 */
function isFirstCandidate(reader: StoreReader): boolean {
  const newTables = ["replica-data/", "shared-storage/", "last-deploys/", "binding-recovery/", "rebalance/"];
  const bindings = recordsIn(reader, "volume-bindings/", AnyRecord);
  const services = recordsIn(reader, "services/", z.object({ spec: z.object({ Update: AnyRecord }) }));
  return (
    !newTables.some((table) => hasRecords(reader, table)) &&
    bindings.values().every(({ changed }) => changed === undefined) &&
    // 1.0.0-rc.1 stored the defaults of these settings.
    services.values().every(({ spec: { Update } }) => "Order" in Update && "FailureAction" in Update)
  );
}
