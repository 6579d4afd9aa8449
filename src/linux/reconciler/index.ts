// Compares the desired state with the kernel and applies the difference.
// Start with reconciler.ts.
// May import: linux/kernel, core, core/store.

export type { Changes } from "./desired.ts";
export { type ReconcileStep, resourceRanks } from "./diff.ts";
export type { Drift } from "./drift.ts";
export { Journal, type JournalEntry, journalTable } from "./journal.ts";
export {
  identityOfPlanned,
  type OwnerId,
  type PlannedObject,
  type ResourceHandler,
  type ResourceObject,
  type Wanted,
} from "./object.ts";
export * from "./reconciler.ts";
export type { Applied, ReconcilerEvent } from "./removals.ts";
