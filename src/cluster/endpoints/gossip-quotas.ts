import type { Clock, IpAddress } from "../../core/index.ts";
import type { MembershipHooks } from "../gossip/index.ts";
import { RateLimiter } from "../rpc/rate-limiter.ts";

/** Processing time budget for each node's messages, in ms. */
const budget = { perSecond: 250, burst: 2000 };
/** Caps the time charged for one message, in case the whole process stalled. */
const maxChargeMs = 1500;

/**
 * Returns hooks that limit the time spent processing each node's gossip, since valid messages are much
 * cheaper to send than to apply. Unknown addresses share one quota because a worker can use many. A node's
 * quota follows it to a new address.
 */
export function gossipQuotas(
  clock: Pick<Clock, "monotonic">,
  nodeAt: (address: IpAddress) => string | undefined,
): Required<Pick<MembershipHooks, "hasTimeFor" | "spent">> {
  const quota = new RateLimiter(clock, budget);
  const holderOf = (address: IpAddress) => nodeAt(address) ?? "others";
  return {
    hasTimeFor: (address) => quota.reserve(holderOf(address), 0, 0) !== undefined,
    spent: (address, ms) =>
      void quota.reserve(holderOf(address), Math.min(ms, maxChargeMs), Number.POSITIVE_INFINITY),
  };
}
