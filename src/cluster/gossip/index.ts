// Failure detection, and peer-to-peer replication of each node's signed state. Start with gossip.ts.
// May import: core.

export * from "./environment.ts";
export { Gossip, type GossipInit } from "./gossip.ts";
export type { Entry } from "./signed-state.ts";
export { newSigningKey, verifyingKeyOf } from "./signing-key.ts";
export * from "./transport/index.ts";
