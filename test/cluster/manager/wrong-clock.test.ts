import assert from "node:assert/strict";
import { test } from "node:test";
import { findToken } from "../../../src/cluster/ca/single-use-tokens.ts";
import { takeOver } from "../../../src/cluster/manager/backup.ts";
import { MemoryCluster } from "../simulation/memory-cluster.ts";

test("rejects a single-use token that was issued while the clock was a day ahead", async () => {
  const cluster = new MemoryCluster("token");
  const { authority, store, clock } = (await cluster.add()).node.manager;
  const token = await cluster.during(authority.issueToken("worker", 60_000));
  assert.equal(findToken(store, token, clock.now() - 60_000).role, "worker");
  assert.throws(() => findToken(store, token, clock.now() - 86_400_000), { code: "JOIN_TOKEN_REJECTED" });
});

test("a restore supersedes earlier restores even if the clock went back", async () => {
  const cluster = new MemoryCluster("restore");
  const { manager, records } = (await cluster.add()).node;
  const restoreAt = async (now: number, lastRestore?: number) => {
    const clock = { ...manager.clock, now: () => now };
    await cluster.during(takeOver(manager.store, records.joined.node, clock, manager.random, lastRestore));
    return manager.info().restored;
  };
  assert.equal(await restoreAt(5000), 5000);
  assert.equal(await restoreAt(1000), 5001);
  assert.equal(await restoreAt(2000, 9000), 9001);
});
