import { type GossipProfile, lanProfile } from "../../../../src/cluster/gossip/index.ts";

/** Timings for clusters that span data centers. */
export const wanProfile: GossipProfile = {
  ...lanProfile,
  probeInterval: 5000,
  probeTimeout: 3000,
  gossipInterval: 500,
  gossipNodes: 4,
  gossipToTheDead: 60_000,
  suspicionMult: 6,
  pushPullInterval: 60_000,
  tcpTimeout: 30_000,
};

/** Timings for nodes on a single machine. */
export const localProfile: GossipProfile = {
  ...lanProfile,
  probeTimeout: 200,
  indirectChecks: 1,
  gossipInterval: 100,
  gossipToTheDead: 15_000,
  retransmitMult: 2,
  suspicionMult: 3,
  pushPullInterval: 15_000,
  tcpTimeout: 1000,
};

/** Gossip profiles, keyed by their Serf names. */
export const gossipProfiles = { lan: lanProfile, wan: wanProfile, local: localProfile } as const;
