// A read-only subset of the Docker API, used by Traefik and Prometheus for service discovery.
// Start with discovery-socket.ts.
// May import: services, cluster, api, network/cnm, linux/kernel, core.

export { DiscoverySocket } from "./discovery-socket.ts";
