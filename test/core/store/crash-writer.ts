// Writer process for the crash tests. It waits for one byte on stdin, so tests can spawn it ahead of time. It
// then opens the store in the given directory and writes until killed, printing each step number once the
// step has committed.
import { readSync, writeSync } from "node:fs";
import { LmdbStore, type Transaction } from "../../../src/core/store/index.ts";
import { copies, copyKey, counterKey, keptLogs, logKey, logValue } from "./crash-invariant.ts";

/** Increments the counter and updates its copies and the log to match. Returns the new count. */
function step(tx: Transaction): number {
  const next = Number(tx.get(counterKey) ?? 0) + 1;
  tx.put(counterKey, next);
  for (let i = 0; i < copies; i++) tx.put(copyKey(i), next);
  tx.put(logKey(next), logValue(next));
  tx.delete(logKey(next - keptLogs));
  return next;
}

/** Writes inconsistent data, then throws to force a rollback. */
function failingStep(tx: Transaction): never {
  tx.put(counterKey, -1);
  tx.delete(copyKey(0));
  throw new Error("rolled back");
}

const path = process.argv[2] ?? "";
if (readSync(0, Buffer.alloc(1)) === 0) process.exit(0); // the test exited
const store = await LmdbStore.open({ path, schema: { version: 1, migrations: [] } });
const report = async () => {
  const done = await store.transact(step);
  writeSync(1, `${done}\n`);
};
for (let round = 0; ; round++) {
  // Alternate between a single transaction and a group commit that includes a rollback.
  if (round % 2 === 0) await report();
  else await Promise.all([report(), store.transact(failingStep).catch(() => {}), report(), report()]);
}
