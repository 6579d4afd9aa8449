import assert from "node:assert/strict";
import type { Store } from "../../../src/core/store/index.ts";

/** Number of keys that hold a copy of the counter, to detect partial commits. */
export const copies = 5;
/** Number of log entries kept. Each transaction adds one and deletes the oldest. */
export const keptLogs = 40;
export const counterKey = "counter";

export function copyKey(i: number): string {
  return `copy/${i}`;
}

/** Zero-padded so that keys sort by step. */
export function logKey(step: number): string {
  return `log/${String(step).padStart(12, "0")}`;
}

/** Returns the log entry for transaction `step`. Every seventh entry spans several LMDB pages. */
export function logValue(step: number): { readonly step: number; readonly padding: string } {
  return { step, padding: "x".repeat(step % 7 === 0 ? 9000 : step % 300) };
}

/** Asserts that no acknowledged commit was lost and none is partial. Returns the commit count. */
export function assertConsistent(store: Store, acknowledged: number): number {
  const count = Number(store.get(counterKey) ?? 0);
  assert.ok(
    count >= acknowledged,
    `step ${acknowledged} was acknowledged, but the store has only ${count} steps`,
  );
  assert.equal(store.revision, count);
  if (count === 0) {
    assert.deepEqual([...store.range("")], []);
    return 0;
  }
  const repeated = [...store.range("copy/")].map((entry) => entry.value);
  assert.deepEqual(repeated, new Array(copies).fill(count));
  const first = Math.max(1, count - keptLogs + 1);
  const expected = Array.from({ length: count - first + 1 }, (_, i) => ({
    key: logKey(first + i),
    value: logValue(first + i),
  }));
  assert.deepEqual([...store.range("log/")], expected);
  return count;
}
