// The operations of `weft network`, for the networks of this host and of the cluster.
// Start with host-networks.ts.
// May import: containers, cluster, api, cnm, balancer, core.

export { type ClusterNetworks, HostNetworks, networkOptions, overlayRequest } from "./host-networks.ts";
