/**
 * Timing and sizes of the membership protocol. All times are in ms. Names and values are those of memberlist
 * (config.go). The names for reconnecting are Serf's (serf/config.go), but weft reconnects more often.
 */
export interface GossipProfile {
  /** Time between two probes. Each probes one member. Grows when this node's own health is bad. */
  readonly probeInterval: number;
  /** How long a direct ping may take before other members are asked to ping too. */
  readonly probeTimeout: number;
  /** Number of members that are asked. */
  readonly indirectChecks: number;
  /** Time between two rounds of gossip. */
  readonly gossipInterval: number;
  /** Number of members that receive broadcasts in each round. */
  readonly gossipNodes: number;
  /**
   * How long dead members still receive broadcasts, so that a live one can refute its death. Afterwards they are
   * removed from the table.
   */
  readonly gossipToTheDead: number;
  /** Each node sends a broadcast `retransmitMult` * ceil(log10(nodes + 1)) times. */
  readonly retransmitMult: number;
  /**
   * A member stays suspect for at least `suspicionMult` * max(1, log10(nodes)) probe intervals before it is declared
   * dead.
   */
  readonly suspicionMult: number;
  /** While no other node confirms the suspicion, that time is multiplied by this factor. */
  readonly suspicionMaxTimeoutMult: number;
  /** Time between two exchanges of the whole state with a random member. Grows in large clusters. 0 turns them off. */
  readonly pushPullInterval: number;
  /** Limit for a whole exchange over TCP, connecting included. */
  readonly tcpTimeout: number;
  /** Bad health multiplies the probe interval by up to this factor. */
  readonly awarenessMaxMultiplier: number;
  /** Bytes of a UDP packet that the protocol fills. They must fit the path MTU, which is not discovered. */
  readonly packetBudget: number;
  /** Also pings a member over TCP when it does not answer over UDP. */
  readonly tcpPings: boolean;
  /**
   * Time between attempts to reach the address of a member that died or left. They reunite a partitioned cluster, and find
   * hosts that return under new names. 0 turns them off.
   */
  readonly reconnectInterval: number;
  /** The address of a member that has been gone this long is given up. */
  readonly reconnectTimeout: number;
}

/** For nodes in one data centre. Serf and libnetwork use these values by default. */
export const lanProfile: GossipProfile = {
  probeInterval: 1000,
  probeTimeout: 500,
  indirectChecks: 3,
  gossipInterval: 200,
  gossipNodes: 3,
  gossipToTheDead: 30_000,
  retransmitMult: 4,
  suspicionMult: 4,
  suspicionMaxTimeoutMult: 6,
  pushPullInterval: 30_000,
  tcpTimeout: 10_000,
  awarenessMaxMultiplier: 8,
  packetBudget: 1400,
  tcpPings: true,
  reconnectInterval: 5000,
  reconnectTimeout: 24 * 3600_000,
};

const pushPullScaleThreshold = 32;

/**
 * Returns the time between two push/pulls, in ms. It grows in clusters of more than 32 nodes, where push/pulls would
 * otherwise cause most of the traffic (memberlist: util.go, pushPullScale).
 */
export function pushPullInterval(interval: number, nodes: number): number {
  if (nodes <= pushPullScaleThreshold) return interval;
  return interval * (Math.ceil(Math.log2(nodes) - Math.log2(pushPullScaleThreshold)) + 1);
}
