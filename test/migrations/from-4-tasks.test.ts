import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryStore } from "../../src/core/store/index.ts";
import { from4 } from "../../src/migrations/from-4/index.ts";

for (const [what, spec, state, keepsVolumes] of [
  ["a running task", { desiredState: "running" }, "running", true],
  ["a task that is being stopped", { desiredState: "shutdown" }, "running", true],
  ["a task that was replaced", { desiredState: "shutdown" }, "shutdown", undefined],
  ["a one-off", { desiredState: "running", isOneOff: true }, "running", undefined],
] as const)
  test(`a node ${keepsVolumes ? "keeps" : "doesn't keep"} the anonymous volumes of ${what} without hearing from a manager`, async () => {
    const store = new MemoryStore();
    await store.transact((transaction) => {
      transaction.put("tasks/n/t", { service: "s", node: "n", spec, status: { state } });
      from4.replica(transaction);
    });
    assert.equal(store.get("tasks/n/t").spec.keepsVolumes, keepsVolumes);
  });
