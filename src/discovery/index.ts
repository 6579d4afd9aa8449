// A read-only socket with some routes of Docker's API, by which Traefik and Prometheus find services.
// Start with discovery-socket.ts.
// May import: services, cluster, api, kernel, core.

export { DiscoverySocket } from "./discovery-socket.ts";
