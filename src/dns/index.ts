/**
 * The embedded DNS server, which tells sandboxes the addresses of endpoints. {@link RestartingResolver} runs it in a
 * worker thread.
 */
export type { DnsStats } from "./dns-host.ts";
export { askingAddress, resolverAddress, type UpstreamServer } from "./forward/upstream-server.ts";
export type { NameLink, NetworkRef } from "./name-view.ts";
export { ttlSeconds } from "./resolver.ts";
export { RestartingResolver } from "./restarting-resolver.ts";
