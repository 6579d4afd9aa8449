import assert from "node:assert/strict";
import { test } from "node:test";
import { endOfBacklog, type Log, mergeLogs } from "../../../src/services/model/merge-logs.ts";

const at = (microsecond: number) => ({ Time: `2026-01-01T00:00:00.00000${microsecond}Z` });

test("sorts backlogs by time, and then doesn't wait for a quiet log", async () => {
  async function* log(backlog: readonly number[][], later: readonly number[]): Log<{ Time: string }> {
    for (const batch of backlog) yield batch.map(at);
    yield endOfBacklog;
    for (const time of later) yield [at(time)];
    await new Promise(() => {});
  }
  const merged = mergeLogs([log([[2, 3], [], [6, 7]], []), log([], []), log([[1, 4, 5]], [8])]);
  for (const expected of [[1, 2, 3].map(at), [4, 5].map(at), [6, 7].map(at), endOfBacklog, [at(8)]])
    assert.deepEqual((await merged.next()).value, expected);
  await merged.return();
});

test("reads one batch ahead, and closes the logs when the reader stops", async () => {
  let [read, closed] = [0, 0];
  async function* endless(): Log<{ Time: string }> {
    try {
      for (;;) yield [at(++read)];
    } finally {
      closed++;
    }
  }
  for await (const _ of mergeLogs([endless(), endless()])) break;
  assert.deepEqual([read, closed], [2, 2]);
});
