/**
 * Netlink for Node.js: request sockets, monitors for the kernel's notifications, and the message families built on
 * them. Message layouts are declared as data. This module does not depend on weft's networks.
 */
export {
  createNetns,
  inNetnsAt,
  openNetns,
  removeNetns,
} from "../netns.ts";
export * from "./attributes.ts";
export * as conntrack from "./conntrack/index.ts";
export * as genetlink from "./genetlink.ts";
export * from "./message.ts";
export * from "./monitor.ts";
export * from "./multicast-socket.ts";
export * as nftables from "./nftables/index.ts";
export * as rtnetlink from "./rtnetlink/index.ts";
export * from "./socket.ts";
export * from "./wire.ts";
export { getWireguard, type WireguardEndpoint, type WireguardPeer } from "./wireguard.ts";
export * as xfrm from "./xfrm/index.ts";
