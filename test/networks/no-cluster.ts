import type { HostNetworksInit } from "../../src/networks/index.ts";

const refuse = async () => {
  throw new Error("this host is in no cluster");
};

/** A stub of the cluster network API for a standalone host. */
export const noCluster: HostNetworksInit["cluster"] = {
  isJoined: false,
  create: refuse,
  remove: refuse,
  catchUp: refuse,
  endpoints: refuse,
  record: () => undefined,
  absent: () => [],
};
