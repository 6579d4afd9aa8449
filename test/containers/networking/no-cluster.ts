import type { HostNetworksInit } from "../../../src/containers/networking/index.ts";

const reject = async () => {
  throw new Error("this host is in no cluster");
};

/** A stub of the cluster network API for a standalone host. */
export const noCluster: HostNetworksInit["cluster"] = {
  isJoined: false,
  create: reject,
  remove: reject,
  catchUp: reject,
  endpoints: reject,
  record: () => undefined,
  absent: () => [],
};
