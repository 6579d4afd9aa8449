// Finds out which hosts answer, and spreads the tables that they share.
// Start with membership/membership.ts, then networkdb/network-db.ts.
// May import: core.

export { systemRandom } from "../core/index.ts";
export * from "./cluster.ts";
export * from "./environment.ts";
export * from "./membership/index.ts";
export {
  type DatabaseNode,
  defaultOptions as networkDbDefaults,
  NetworkDb,
  type NetworkDbCounters,
  type NetworkDbOptions,
  type NetworkStatus,
  type TableChange,
  type TableEntry,
  type WatchFilter,
} from "./networkdb/index.ts";
export * from "./transport/index.ts";
export {
  Keyring,
  MalformedMessage,
  type NonceSource,
  type SealVersion,
  wireLimits,
} from "./wire/index.ts";
