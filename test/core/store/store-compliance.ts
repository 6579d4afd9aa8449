import type { TestContext } from "node:test";
import type { Store } from "../../../src/core/store/index.ts";
import { testEntries } from "./compliance-entries.ts";
import { testModel } from "./compliance-model.ts";
import { testTransactions } from "./compliance-transactions.ts";
import { testWatching } from "./compliance-watching.ts";

/** Creates an empty store that is closed and deleted when the test ends. */
export type MakeStore = (t: TestContext) => Promise<Store>;

/**
 * Registers the conformance suite for a `Store` implementation. Set `sharesCommits` if the store groups
 * concurrent transactions into a single revision.
 */
export function testStore(name: string, make: MakeStore, { sharesCommits = false } = {}): void {
  testEntries(name, make);
  testTransactions(name, make, sharesCommits);
  testWatching(name, make, sharesCommits);
  testModel(name, make, sharesCommits);
}
