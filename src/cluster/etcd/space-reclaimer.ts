// When a member's database file reaches its quota, etcd raises a NOSPACE alarm and rejects writes until the
// alarm is disarmed (etcd.io/docs/v3.4/op-guide/maintenance). The file is then mostly history, which weft
// does not need. Every manager reclaims space, because it can only defragment its own member and a full etcd
// cannot elect a weft leader. A member that is still too large raises the alarm again.

import { type Clock, isWeftError } from "../../core/index.ts";
import { type EtcdClient, etcdFull, grpcStatus, toEtcd } from "../../core/store/index.ts";

/** Minimum pause between attempts, because a member serves no requests while it defragments. */
const pauseMs = 60_000;
/** Allows for rewriting 2 GB on a slow disk. */
const timeoutMs = 300_000;

/** Recovers the local etcd member from NOSPACE alarms. */
export class SpaceReclaimer {
  readonly #etcd: EtcdClient;
  readonly #clock: Pick<Clock, "monotonic">;
  #lastAttempt = Number.NEGATIVE_INFINITY;

  constructor(etcd: EtcdClient, clock: Pick<Clock, "monotonic">) {
    this.#etcd = etcd;
    this.#clock = clock;
  }

  /** Reclaims space if etcd is full. Throws ETCD_FULL if that fails, or if a recent attempt did not help. */
  async reconcile(): Promise<void> {
    const alarms = await this.#etcd.spaceAlarms().catch(() => []); // the election reports an unresponsive etcd
    if (alarms.length === 0) return;
    if (this.#clock.monotonic() - this.#lastAttempt < pauseMs) throw etcdFull();
    try {
      await this.#compact();
      await this.#etcd.call("maintenance/defragment", {}, timeoutMs);
      // Disarm other members' alarms too, since those members may be gone.
      for (const alarm of alarms)
        await this.#etcd.call("maintenance/alarm", { ...alarm, action: "DEACTIVATE" });
    } catch (cause) {
      throw etcdFull(cause);
    } finally {
      this.#lastAttempt = this.#clock.monotonic();
    }
  }

  async #compact(): Promise<void> {
    const { header } = await this.#etcd.call("kv/range", { key: toEtcd("any") });
    try {
      await this.#etcd.call("kv/compaction", { revision: header.revision, physical: true }, timeoutMs);
    } catch (error) {
      const isCompacted = isWeftError(error, "STORE") && error.details.status === grpcStatus.outOfRange;
      if (!isCompacted) throw error;
    }
  }
}
