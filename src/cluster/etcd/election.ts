import { type Clock, isWeftError, type Jobs } from "../../core/index.ts";
import { type EtcdClient, toEtcd } from "../../core/store/index.ts";

/** A manager's current status in the leader election. */
export type Leadership = "leader" | "follower" | "no quorum";

const key = toEtcd("leader");
/** TTL of the leader's etcd lease. */
const leaseSeconds = 5;
/** Report quorum loss after etcd has failed for this long. Must be below the lease TTL minus `attemptMs`. */
const quorumTimeoutMs = 3000;
const attemptMs = 1000;
const renewIntervalMs = 500;

/**
 * Runs leader election until `jobs` stops, calling `onChange` after each attempt. The leader is the manager
 * whose lease holds the leader key in etcd. Briefly having two leaders is safe, because every decision is a
 * transaction.
 */
export async function campaign(
  etcd: EtcdClient,
  clock: Clock,
  jobs: Jobs,
  onChange: (leadership: Leadership) => void,
): Promise<void> {
  let lease: string | undefined;
  let confirmed = clock.monotonic();
  const attempt = async (): Promise<Leadership> => {
    const { kvs: [holder] = [] } = await etcd.call("kv/range", { key }, attemptMs); // this read requires a quorum
    if (holder === undefined) {
      lease = (await etcd.call("lease/grant", { TTL: leaseSeconds })).ID;
      const claim = {
        compare: [{ key, target: "VERSION", version: 0 }],
        success: [{ request_put: { key, lease } }],
      };
      return (await etcd.call("kv/txn", claim)).succeeded ? "leader" : "follower";
    }
    if (holder.lease !== lease) return "follower";
    const { result } = await etcd.call("lease/keepalive", { ID: lease }, attemptMs);
    return result.TTL === undefined ? "follower" : "leader";
  };
  await jobs.add("election").repeat({ delayMs: renewIntervalMs, maxDelayMs: renewIntervalMs }, async () => {
    const startedAt = clock.monotonic();
    const leadership = await attempt().catch((error: unknown) => {
      if (isWeftError(error, "ETCD_FULL")) return "follower" as const; // it has quorum, but grants no lease
      if (clock.monotonic() - confirmed <= quorumTimeoutMs) return undefined; // etcd drops requests during a Raft election
      if (!jobs.signal.aborted) onChange("no quorum");
      throw error;
    });
    if (leadership === undefined || jobs.signal.aborted) return;
    confirmed = startedAt;
    onChange(leadership);
  });
  if (lease !== undefined) await etcd.call("lease/revoke", { ID: lease }, attemptMs).catch(() => {}); // the lease expires anyway
}
