import type { Clock } from "../../core/index.ts";
import { type EtcdClient, toEtcd } from "../../store/index.ts";

/** How a manager stands among the managers. Only the leader runs the cluster's loops. */
export type Standing = "leader" | "follower" | "no quorum";

const key = toEtcd("leader");
/** How long etcd keeps the lease of a silent leader, in seconds. */
const leaseSeconds = 5;
/** A manager gives up after this time without an answer, in ms. With the time of one more attempt, it is shorter than the lease. */
const silenceMs = 3000;
const attemptMs = 1000;
const renewEveryMs = 500;

/**
 * Tries to become the leader and to stay the leader, until `signal` fires. Calls `onStanding` after each attempt. The leader is the
 * manager whose lease holds a key in etcd. Two leaders for a moment would do no harm, because each decision is a transaction.
 */
export async function campaign(
  etcd: EtcdClient,
  clock: Clock,
  onStanding: (standing: Standing) => void,
  signal: AbortSignal,
): Promise<void> {
  let lease: string | undefined;
  let confirmed = clock.monotonic();
  const attempt = async (): Promise<Standing> => {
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
  while (!signal.aborted) {
    const began = clock.monotonic();
    const standing = await attempt().catch(() => undefined);
    if (standing !== undefined) confirmed = began;
    if (!signal.aborted && (standing !== undefined || clock.monotonic() - confirmed > silenceMs))
      onStanding(standing ?? "no quorum");
    await clock.sleep(renewEveryMs, signal).catch(() => {}); // the manager ends
  }
  if (lease !== undefined) await etcd.call("lease/revoke", { ID: lease }, attemptMs).catch(() => {}); // the lease expires anyway
}
