import assert from "node:assert/strict";
import { test } from "node:test";
import { NodeState } from "../../../src/api/index.ts";
import { statusTables } from "../../../src/cluster/index.ts";
import { ShutdownNotice } from "../../../src/cluster/protocol.ts";
import {
  changesStatus,
  isResponsive,
  livenessTable,
  recordHeartbeat,
  shutdownNoticeTable,
  statusOf,
} from "../../../src/cluster/records/node-status.ts";
import { newId, systemRandom } from "../../../src/core/index.ts";
import { MemoryStore } from "../../../src/core/store/index.ts";
import { heartbeat } from "../manager/manager-fixture.ts";

const node = newId(systemRandom);

/** Returns a store with the node's status records. An empty string means unset. */
async function storeWith(NotReadyReason: string, Reason = "", silence = ""): Promise<MemoryStore> {
  const store = new MemoryStore();
  await store.transact((transaction) => {
    recordHeartbeat(transaction, node, { ...heartbeat, NotReadyReason });
    if (Reason !== "")
      shutdownNoticeTable.put(
        transaction,
        node,
        ShutdownNotice.parse({ Run: heartbeat.Run, Reason, Endpoints: [] }),
      );
    if (silence !== "")
      livenessTable.put(transaction, node, {
        state: NodeState.parse(silence),
        code: "no-heartbeat",
        reason: "silent",
      });
  });
  return store;
}

test("reports the most severe status when a node has several problems at once", async () => {
  for (const [notReadyReason, shutdownNotice, silence, state, reason] of [
    ["", "", "", "ready", /^$/],
    ["disk full", "", "", "unready", /^disk full$/],
    ["disk full", "", "disconnected", "disconnected", /^silent$/],
    ["disk full", "restart", "", "away", /daemon was stopped/],
    ["", "restart", "disconnected", "away", /daemon was stopped/],
    ["", "restart", "down", "down", /^silent$/],
    ["", "shutdown", "", "down", /host was shut down/],
    ["", "shutdown", "down", "down", /host was shut down/],
  ] as const) {
    const status = statusOf(await storeWith(notReadyReason, shutdownNotice, silence), node);
    assert.deepEqual([status.state, isResponsive(status)], [state, shutdownNotice === "" && silence === ""]);
    assert.match(status.reason, reason);
  }
});

test("skips the store transaction for a heartbeat that changes nothing", async () => {
  const nextRun = { Run: newId(systemRandom) };
  for (const [shutdownNotice, change, expected] of [
    ["", {}, false],
    ["", nextRun, false],
    ["", { KeysRevision: 1 }, true],
    ["", { CasRevision: 1 }, true],
    ["", { NotReadyReason: "disk full" }, true],
    ["restart", {}, false],
    ["restart", nextRun, true],
  ] as const)
    assert.equal(
      changesStatus(await storeWith("", shutdownNotice), node, { ...heartbeat, ...change }),
      expected,
      JSON.stringify([shutdownNotice, change]),
    );
});

test("the list of node status key prefixes covers every status entry in the database", async () => {
  const store = await storeWith("disk full", "restart", "down");
  assert.deepEqual(
    [...store.range("")].map(({ key }) => key).sort(),
    statusTables.map(({ keyPrefix }) => keyPrefix + node).sort(),
  );
});
