// Conntrack doesn't record when a connection was last active. But every packet resets the entry's timeout, so the part
// of the timeout that has run down tells. That costs nothing in the packet path, and outlives the daemon.

import { protocolNumbers } from "../../../core/index.ts";
import type { HostFacts } from "../../../linux/facts/index.ts";
import { conntrack } from "../../../linux/kernel/netlink/index.ts";

/** Indexed by enum tcp_conntrack, from include/uapi/linux/netfilter/nf_conntrack_tcp.h. */
const tcpStates = "none syn_sent syn_recv established fin_wait close_wait last_ack time_wait close".split(
  " ",
);

/**
 * Returns a function that tells how long a conntrack entry has been idle at least, in ms. It is accurate to a second,
 * and returns 0 if the entry's timeout is unknown.
 */
export function idleTimes(facts: Pick<HostFacts, "sysctl">): (flow: conntrack.Flow) => number {
  const sysctls = new Map<string, number>();
  const secondsOf = (name: string) =>
    sysctls.getOrInsertComputed(name, () => Number(facts.sysctl(`net/netfilter/nf_conntrack_${name}`)));
  return (flow) => {
    const { timeoutSeconds: left = Number.POSITIVE_INFINITY } = flow;
    const possible = timeoutNames(flow)
      .map(secondsOf)
      .filter((seconds) => seconds >= left);
    // The kernel rounds the time that is left down to a second.
    return possible.length === 0 ? 0 : 1000 * Math.max(0, Math.min(...possible) - left - 1);
  };
}

/** Returns the timeouts that the last packet may have given an entry (nf_conntrack-sysctl.rst). */
function timeoutNames({ original, tcpState, status }: conntrack.Flow): readonly string[] {
  if (tcpState !== undefined)
    return [tcpStates[tcpState], "unacknowledged", "max_retrans"].map((name) => `tcp_timeout_${name}`);
  if (original.icmp !== undefined) return ["icmp_timeout", "icmpv6_timeout"];
  if (original.protocol !== protocolNumbers.udp) return [];
  return [(status & conntrack.IPS_ASSURED) === 0 ? "udp_timeout" : "udp_timeout_stream"];
}
