// Backs `weft network`: manages local and cluster networks and connects containers to them.
// Start with host-networks.ts.
// May import: containers, cluster, api, network/cnm, network/load-balancer, network/policy-rules, core.

export { HostDns } from "./host-dns.ts";
export { clusterRequest, HostNetworks, type HostNetworksInit, networkOptions } from "./host-networks.ts";
