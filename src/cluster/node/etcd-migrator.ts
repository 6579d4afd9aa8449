// Managers share the records in etcd, but are upgraded one at a time. An upgraded manager only votes in etcd while
// an older one leads the cluster. Once none does, it migrates the records in one transaction. That also locks out
// any older manager that was down or cut off.

import type { Clock } from "../../core/index.ts";
import { etcdFormat, migrateEtcd, type StoreReader } from "../../core/store/index.ts";
import { clusterSchema, formatVersion, unmarkedFormat } from "../../migrations/index.ts";
import { hasLeader } from "../etcd/election.ts";
import type { EtcdProcess } from "../etcd/etcd-process.ts";
import type { ClusterFeature } from "../feature.ts";
import { checkRecords, createBackup } from "../manager/backup.ts";
import { tablesWith } from "../manager/tables.ts";
import type { NodeLog } from "../node-log.ts";

export interface EtcdMigratorInit {
  readonly etcd: Pick<EtcdProcess, "client" | "keepBackup">;
  readonly features: readonly ClusterFeature[];
  readonly clock: Pick<Clock, "monotonic">;
  readonly log: NodeLog;
}

/** How the format of the records in etcd relates to this version's. `unusable` means newer, or a failed migration. */
export type FormatStatus =
  | { readonly state: "unknown" | "current" | "waiting" }
  | { readonly state: "unusable"; readonly error: unknown };

/** A running manager claims a vacant leadership well within this time. */
const vacancyMs = 3000;
/** Short, so that time without quorum doesn't count as a vacancy. */
const requestMs = 1000;

const noLimits = { plain: Number.POSITIVE_INFINITY, packed: Number.POSITIVE_INFINITY };

/** Brings the records in etcd to the current format as soon as that is safe. */
export class EtcdMigrator {
  readonly #init: EtcdMigratorInit;
  #status: FormatStatus = { state: "unknown" };
  /** Since when etcd has had quorum but no leading manager, in monotonic ms. */
  #vacantSince: number | undefined;

  constructor(init: EtcdMigratorInit) {
    this.#init = init;
  }

  get status(): FormatStatus {
    return this.#status;
  }

  /** Takes one step. Throws STORE if etcd doesn't respond, or the error of an `unusable` status. */
  async reconcile(): Promise<void> {
    const { client } = this.#init.etcd;
    const now = this.#init.clock.monotonic();
    let stored: number;
    try {
      stored = (await etcdFormat(client, unmarkedFormat, requestMs)) ?? formatVersion;
      const isLed = stored < formatVersion && (await hasLeader(client, requestMs));
      this.#vacantSince = isLed ? undefined : (this.#vacantSince ?? now);
    } catch (error) {
      this.#status = { state: "unknown" };
      this.#vacantSince = undefined;
      throw error;
    }
    if (stored === formatVersion) this.#status = { state: "current" };
    else if (now - (this.#vacantSince ?? now) >= vacancyMs || stored > formatVersion)
      await this.#migrate(stored);
    else if (this.#status.state !== "unusable") this.#status = { state: "waiting" };
  }

  async #migrate(from: number): Promise<void> {
    const { etcd, features, log } = this.#init;
    const verify = (records: StoreReader) => checkRecords(records.range(""), tablesWith(features));
    const keepCopy = async (records: StoreReader) =>
      etcd.keepBackup(Buffer.concat(await createBackup(records, [], noLimits, from)));
    this.#vacantSince = undefined;
    try {
      if (!(await migrateEtcd(etcd.client, from, { ...clusterSchema, verify }, keepCopy))) return;
      this.#status = { state: "current" };
      log.info({ from, to: formatVersion }, "migrated the cluster's records");
    } catch (error) {
      this.#status = { state: "unusable", error };
      throw error;
    }
  }
}
