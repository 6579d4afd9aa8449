// Channels carry `exec`, `attach` and `port-forward` streams between a client and a container on any node.
// Start with host-channels.ts, then serve-channel.ts.
// May import: services, containers, containers/runtime, cluster, api, linux/kernel, core.

export { HostChannels } from "./host-channels.ts";
