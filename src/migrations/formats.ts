import { inDir, type Schema } from "../core/store/index.ts";
import { from3 } from "./from-3/index.ts";
import { from4 } from "./from-4/index.ts";
import type { FormatMigration } from "./migration.ts";

/** The version of everything that weft stores: a host's store, etcd and both kinds of backup. */
export const formatVersion = 5;

/** The format of an etcd that doesn't record one. */
export const unmarkedFormat = 3;

const migrations: readonly FormatMigration[] = [from3, from4];

/** The managers' records, in etcd or a cluster backup. */
export const clusterSchema: Schema = {
  version: formatVersion,
  migrations: migrations.map(({ from, cluster }) => ({ from, migrate: cluster })),
};

/** A host's store. It includes a replica of the managers' records and, on a sole manager, the originals. */
export const hostSchema: Schema = {
  version: formatVersion,
  migrations: migrations.map(({ from, host, cluster, replica }) => ({
    from,
    migrate(transaction) {
      host(transaction);
      replica(inDir(transaction, "node/copies/"));
      for (const dir of ["manager/", "manager-2/"]) cluster(inDir(transaction, dir));
    },
  })),
};
