// Shared primitives: IDs, addresses, errors, the clock, events and background jobs.
// Start with errors.ts.
// May import: nothing.

export { abortOnDispose } from "./abort.ts";
export * from "./address.ts";
export * from "./address-selector.ts";
export * from "./architecture.ts";
export * from "./client-only.ts";
export * from "./clock.ts";
export type { DaemonLog } from "./daemon-log.ts";
export * from "./debugger.ts";
export * from "./dirs.ts";
export * from "./error-catalog.ts";
export * from "./errors.ts";
export * from "./events.ts";
export { findBinary, findExecutable } from "./executables.ts";
export { maxTreeBytes, type TreeEntry, treeDigest, treeEntryBytes, treeFiles } from "./file-tree.ts";
export * from "./files.ts";
export { groupBy } from "./group-by.ts";
export { Heap } from "./heap.ts";
export * from "./ids.ts";
export * from "./jobs.ts";
export * from "./json.ts";
export * from "./labels.ts";
export * from "./lock.ts";
export * from "./mac.ts";
export { memoize } from "./memoize.ts";
export * from "./name-pattern.ts";
export * from "./plain-data.ts";
export * from "./port-mapping.ts";
export * from "./prefix.ts";
export * from "./printable.ts";
export * from "./programs.ts";
export * from "./quantities.ts";
export { setNewest } from "./set-newest.ts";
export { shellQuote } from "./shell-quote.ts";
export * from "./slices.ts";
export * from "./socket-access.ts";
export * from "./streams.ts";
export * from "./supervisor.ts";
export * from "./systemd-unit.ts";
export { TickBudget } from "./tick-budget.ts";
export { parseTime, timeText } from "./time-text.ts";
export * from "./timers.ts";
export * from "./unnamed-file.ts";
export * from "./version.ts";
export * from "./well-known.ts";
export * from "./worker-thread.ts";
