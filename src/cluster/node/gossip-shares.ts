import type { Clock, IpAddress } from "../../core/index.ts";
import type { MembershipHooks } from "../../gossip/index.ts";
import { Quota } from "../manager/quota.ts";

/** The time that the messages of one node may take, in ms. */
const share = { perSecond: 250, burst: 2000 };
/** The most that one message counts, in ms. The whole process may have stood still meanwhile. */
const longestMs = 1500;

/**
 * Returns the hooks that give each node a share of this node's time for its gossip. A node can write valid messages much faster than
 * this node can apply them. Addresses of no node have one share together, because a worker can use many. A node keeps its share
 * when it moves.
 */
export function gossipShares(
  clock: Pick<Clock, "monotonic">,
  nodeAt: (address: IpAddress) => string | undefined,
): Required<Pick<MembershipHooks, "hasTimeFor" | "spent">> {
  const quota = new Quota(clock, share);
  const holderOf = (address: IpAddress) => nodeAt(address) ?? "others";
  return {
    hasTimeFor: (address) => quota.reserve(holderOf(address), 0, 0) !== undefined,
    spent: (address, ms) => quota.charge(holderOf(address), Math.min(ms, longestMs)),
  };
}
