import { type Clock, isWeftError, type Jobs } from "../../core/index.ts";
import { type EtcdClient, Slowness, toEtcd } from "../../core/store/index.ts";
import { formatVersion } from "../../migrations/index.ts";

/** A manager's current status in the leader election. */
export type Leadership = "leader" | "follower" | "no quorum";

/** Each format has its own key, so a manager that a migration has locked out can't keep the others from leading. */
const key = toEtcd(`leader/${formatVersion}`);
const allKeys = { key: toEtcd("leader"), range_end: toEtcd("leader0") }; // "0" follows "/"
/** TTL of the leader's etcd lease. */
const leaseSeconds = 5;
/** Report quorum loss after etcd has failed for this long. Must be below the lease TTL minus `attemptMs`. */
const quorumTimeoutMs = 3000;
const attemptMs = 1000;
/** Each failure in a row adds `attemptMs` to the next timeout, up to this many times. */
const maxBackoff = 2;
const renewIntervalMs = 500;

/** Whether a manager of any version is the leader. Throws STORE. */
export async function hasLeader(etcd: EtcdClient, timeoutMs: number): Promise<boolean> {
  const { kvs = [] } = await etcd.call("kv/range", allKeys, timeoutMs);
  return kvs.length > 0;
}

/**
 * Runs leader election until `jobs` stops, calling `onChange` after each attempt. The leader is the manager
 * whose lease holds the leader key in etcd. Briefly having two leaders is safe, because every decision is a
 * transaction. The timeouts and the lease TTL grow while this manager is slow, and shrink when it recovers.
 */
export async function campaign(
  etcd: EtcdClient,
  clock: Clock,
  jobs: Jobs,
  onChange: (leadership: Leadership) => void,
): Promise<void> {
  const slowness = new Slowness();
  let lease: { readonly ID: string; readonly TTL: number } | undefined;
  let confirmed = clock.monotonic();
  let failures = 0;
  const attempt = async (timeoutMs: number, TTL: number): Promise<Leadership> => {
    const { kvs: [holder] = [] } = await etcd.call("kv/range", { key }, timeoutMs); // this read requires a quorum
    if (holder !== undefined && holder.lease !== lease?.ID) return "follower";
    if (holder !== undefined) {
      const { result } = await etcd.call("lease/keepalive", { ID: holder.lease }, timeoutMs);
      if (result.TTL === undefined) return "follower";
      if (lease?.TTL === TTL) return "leader";
    }
    // Claim the key. A lease's TTL is fixed, so the leader also does this to change it.
    const { ID } = await etcd.call("lease/grant", { TTL }, TTL * 1000);
    lease = { ID, TTL };
    const claim = {
      compare: [{ key, target: "VERSION", version: Number(holder?.version ?? 0) }],
      success: [{ request_put: { key, lease: ID } }],
    };
    return (await etcd.call("kv/txn", claim, TTL * 1000)).succeeded ? "leader" : "follower";
  };
  await jobs.add("election").repeat({ delayMs: renewIntervalMs, maxDelayMs: renewIntervalMs }, async () => {
    const startedAt = clock.monotonic();
    const { factor } = slowness;
    const timeoutMs = attemptMs * (factor + Math.min(failures, maxBackoff));
    const leadership = await attempt(timeoutMs, leaseSeconds * factor).catch((error: unknown) => {
      if (isWeftError(error, "ETCD_FULL")) return "follower" as const; // it has quorum, but grants no lease
      // A single failure may be our own stall, and etcd drops requests during a Raft election.
      if (++failures === 1 || clock.monotonic() - confirmed <= quorumTimeoutMs * factor) return undefined;
      if (!jobs.signal.aborted) onChange("no quorum");
      throw error;
    });
    if (leadership === undefined || jobs.signal.aborted) return;
    slowness.observe(clock.monotonic() - startedAt);
    confirmed = startedAt;
    failures = 0;
    onChange(leadership);
  });
  if (lease !== undefined) await etcd.call("lease/revoke", { ID: lease.ID }, attemptMs).catch(() => {}); // the lease expires anyway
}
