// Channels: a client's way to the processes and ports of a container on any node, for `exec`, `attach` and `port-forward`.
// Start with host-channels.ts, then serve-channel.ts.
// May import: services, containers, cluster, api, runtime, kernel, core.

export { HostChannels } from "./host-channels.ts";
