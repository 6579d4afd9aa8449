import type { Clock, Jobs } from "../../core/index.ts";
import { type EtcdClient, toEtcd } from "../../store/index.ts";

/** What a manager knows of the election. Only the leader runs the leader's jobs. */
export type Leadership = "leader" | "follower" | "no quorum";

const key = toEtcd("leader");
/** How long etcd keeps the lease of a silent leader, in seconds. */
const leaseSeconds = 5;
/** A manager gives up after this time without an answer, in ms. With the time of one more attempt, it is shorter than the lease. */
const silenceMs = 3000;
const attemptMs = 1000;
const renewEveryMs = 500;

/**
 * Tries to become the leader and to stay the leader, until `jobs` ends. Calls `onChange` after each attempt. The leader is the
 * manager whose lease holds a key in etcd. Two leaders for a moment would do no harm, because each decision is a transaction.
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
    const { kvs: [holder] = [] } = await etcd.call("kv/range", { key }, attemptMs); // etcd answers only with a quorum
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
  await jobs.add("election").repeat({ pauseMs: renewEveryMs, longestPauseMs: renewEveryMs }, async () => {
    const began = clock.monotonic();
    const leadership = await attempt().catch((error: unknown) => {
      if (clock.monotonic() - confirmed <= silenceMs) return undefined; // etcd loses requests during its own elections
      if (!jobs.signal.aborted) onChange("no quorum");
      throw error;
    });
    if (leadership === undefined || jobs.signal.aborted) return;
    confirmed = began;
    onChange(leadership);
  });
  if (lease !== undefined) await etcd.call("lease/revoke", { ID: lease }, attemptMs).catch(() => {}); // the lease expires anyway
}
