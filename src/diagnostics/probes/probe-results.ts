import type { ProbeChannel } from "./records.ts";

/** The results of one round of probes to a peer. Skipped probes are undefined. */
export interface ProbeResults {
  /** Round-trip time in ms of a tunneled UDP echo to the peer's daemon, or `silent` on timeout. */
  readonly echo: number | "silent";
  /** Whether a cleartext echo got no reply, even if a retry succeeded. */
  readonly hasMissedEcho: boolean;
  readonly encryptedEcho: number | "silent" | undefined;
  /** The gossip ping needs the peer's daemon, whereas TCP probes only need its kernel. */
  readonly gossipPing: "replied" | "silent";
  readonly tunnelTcp: ConnectResult;
  readonly gossipTcp: ConnectResult;
  readonly manager: ConnectResult | undefined;
  readonly etcd?: ConnectResult | undefined;
  /** Whether gossip considers the peer alive, possibly via indirect probes. */
  readonly isAlive: boolean;
}

/** The result of a TCP connection attempt. */
export type ConnectResult = "accepted" | "refused" | "silent";

/**
 * Whether the peer's daemon is up. An open port isn't proof, because the kernel accepts connections even if
 * the daemon is hung.
 */
export function isDaemonUp({ echo, gossipPing, gossipTcp, manager, isAlive }: ProbeResults): boolean {
  if (echo !== "silent" || gossipPing === "replied") return true;
  if (manager === "accepted" && gossipTcp !== "accepted") return true;
  return isAlive && gossipTcp !== "refused"; // gossip takes a few seconds to detect a stopped daemon
}

/** Returns the traffic types that are being dropped. Empty if the peer's daemon is down or hung. */
export function lostChannels(results: ProbeResults): readonly ProbeChannel[] {
  const { echo, encryptedEcho, gossipPing, tunnelTcp, gossipTcp, manager } = results;
  const isStalled = echo === "silent" && tunnelTcp === "accepted";
  if (!isDaemonUp(results) || isStalled) return [];
  const lost: readonly (readonly [ProbeChannel, boolean])[] = [
    ["tunnel", echo === "silent"],
    ["tunnel TCP", echo !== "silent" && tunnelTcp !== "accepted"],
    ["ESP", encryptedEcho === "silent"],
    ["gossip UDP", gossipPing === "silent"],
    ["gossip TCP", gossipTcp !== "accepted"],
    // A manager refuses connections until it has a quorum.
    ["manager", manager === "silent"],
    ["etcd", results.etcd === "silent"],
  ];
  return lost.flatMap(([channel, isLost]) => (isLost ? channel : []));
}
