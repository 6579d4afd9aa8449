import type { Channel } from "./records.ts";

/** What one round of probes of a peer has found. A probe that was not sent is undefined. */
export interface ProbeResults {
  /** The round trip of a datagram through the tunnel in ms, or `silent`. The peer's daemon answers it. */
  readonly echo: number | "silent";
  readonly encryptedEcho: number | "silent" | undefined;
  /** The peer's daemon answers a ping of gossip, and its kernel the connections. */
  readonly gossipPing: "answered" | "silent";
  readonly tunnelTcp: Connection;
  readonly gossipTcp: Connection;
  readonly manager: Connection | undefined;
  readonly etcd?: Connection | undefined;
  /** Whether gossip hears the peer, perhaps through other nodes. */
  readonly isAlive: boolean;
}

/** What becomes of a TCP connection. */
export type Connection = "accepted" | "refused" | "silent";

/** Whether the peer's daemon runs. Its port for nodes is no proof by itself, because the kernel accepts for a daemon that hangs. */
export function isDaemonUp({ echo, gossipPing, gossipTcp, manager, isAlive }: ProbeResults): boolean {
  if (echo !== "silent" || gossipPing === "answered") return true;
  if (manager === "accepted" && gossipTcp !== "accepted") return true;
  return isAlive && gossipTcp !== "refused"; // gossip takes some seconds to notice that a daemon has ended
}

/** Returns what the network loses. A peer whose daemon does not run loses nothing: the managers say how it is. */
export function lostChannels(results: ProbeResults): readonly Channel[] {
  const { echo, encryptedEcho, gossipPing, tunnelTcp, gossipTcp, manager } = results;
  const isStalled = echo === "silent" && tunnelTcp === "accepted";
  if (!isDaemonUp(results) || isStalled) return [];
  const lost: readonly (readonly [Channel, boolean])[] = [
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
