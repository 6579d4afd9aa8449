import type { HostNetworksInit } from "../../src/networks/index.ts";

const refuse = async () => {
  throw new Error("this host is in no cluster");
};

/** The cluster's networks, as a host outside a cluster sees them. */
export const noCluster: HostNetworksInit["cluster"] = {
  isJoined: false,
  create: refuse,
  remove: refuse,
  catchUp: refuse,
  endpoints: refuse,
  record: () => undefined,
  absent: () => [],
};
