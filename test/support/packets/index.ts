/** Handcrafted packets, and raw sockets to send and capture them, for simulating an attacker. */
export * from "./datagram.ts";
export * from "./ethernet.ts";
export * from "./ip.ts";
export * from "./messages.ts";
export * from "./neighbor-discovery.ts";
export * from "./raw-host.ts";
export * from "./raw-link.ts";
