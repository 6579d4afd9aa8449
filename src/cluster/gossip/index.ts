// Gossip-based failure detection and replication of shared tables between hosts.
// Start with membership/membership.ts, then networkdb/network-db.ts.
// May import: core.

export * from "./cluster.ts";
export * from "./environment.ts";
export * from "./membership/index.ts";
export { Membership } from "./membership/membership.ts";
export {
  NetworkDb,
  type TableChange,
} from "./networkdb/index.ts";
export * from "./transport/index.ts";
export { Keyring } from "./wire/index.ts";
