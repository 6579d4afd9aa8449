// The catalog of everything in a host's store. A kind of record that is missing here fails validation.

import { z } from "zod";
import { memberTable, PeersRecord, poolAddressesTable, tablesWith } from "../cluster/index.ts";
import { imageTable } from "../containers/images/index.ts";
import { ContainerRecord } from "../containers/index.ts";
import { volumeTable } from "../containers/volumes/index.ts";
import { WeftError } from "../core/index.ts";
import { type RecordKind, readRecord, type StoreReader } from "../core/store/index.ts";
import { dockerNetworkTable, engineTable, pulledTable } from "../engines/index.ts";
import { controllerRecords, driverStates, NetworkRecord } from "../network/cnm/index.ts";
import { savedStorageTable } from "../services/index.ts";
import { features } from "./features.ts";

/** The managers' tables. They have the same keys in etcd and in cluster backups. */
export const clusterTables = tablesWith(features);

/** The kinds of records in each directory of the store. Their key prefixes are relative to the directory. */
export const storedRecords: Readonly<Record<string, readonly RecordKind[]>> = {
  "": [...controllerRecords(), poolAddressesTable],
  "ipsec/": [{ keyPrefix: "peers", schema: PeersRecord }],
  "own/containers/": [{ keyPrefix: "", schema: ContainerRecord }],
  "own/engines/": [engineTable, dockerNetworkTable, pulledTable],
  "own/images/": [imageTable],
  "own/services/": [savedStorageTable],
  "own/volumes/": [volumeTable],
  "node/": [memberTable],
  "node/copies/": clusterTables,
  "manager/": clusterTables,
  "manager-2/": clusterTables,
};

const IndexEntry = z.literal(true);

/**
 * Validates every record in a host's store. Throws STORE for the first that doesn't match its schema or belongs
 * to no table. The error includes the key but not the value, which may be a secret.
 */
export function validateRecords(store: StoreReader): void {
  const schemas = Object.entries(storedRecords).flatMap(([dir, kinds]) =>
    kinds.flatMap(({ keyPrefix, schema, indexPrefixes = [] }) => [
      { prefix: dir + keyPrefix, schema },
      ...indexPrefixes.map((index) => ({ prefix: dir + index, schema: IndexEntry })),
    ]),
  );
  for (const { key, value } of store.range("")) {
    const schema = schemas.find(({ prefix }) => key.startsWith(prefix))?.schema;
    if (schema === undefined)
      throw new WeftError(
        "STORE",
        `record ${key} belongs to no known table. Use the weft version that wrote it, or restore from a backup`,
      );
    if (schema === NetworkRecord) validateNetwork(key, value);
    else readRecord(schema, key, value);
  }
}

function validateNetwork(key: string, value: unknown): void {
  const { driver, driverState } = readRecord(NetworkRecord, key, value);
  const schema = driverStates.get(driver);
  if (schema && driverState) readRecord(schema, `${key} (driver response)`, driverState);
}
