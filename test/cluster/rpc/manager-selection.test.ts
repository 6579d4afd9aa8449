import assert from "node:assert/strict";
import { test } from "node:test";
import {
  type ClusterView,
  recordedHosts,
  searchHosts,
  shouldSearch,
  silentHosts,
} from "../../../src/cluster/rpc/manager-selection.ts";

const idOf = (number: number) => String(number).padStart(8, "0");
const hostOf = (number: number) => `192.0.2.${number}`;

/** The view from worker 3 of a cluster with managers 1 and 2, and workers 3 to 14. */
function viewWith({ silent = [], moved }: { silent?: readonly number[]; moved?: string }): ClusterView {
  const nodes = Array.from({ length: 14 }, (_, i) => ({
    id: idOf(i + 1),
    role: i < 2 ? "manager" : "worker",
    address: hostOf(i + 1),
  }));
  const records = { nodes, joined: { node: idOf(3), manager: { host: "lb" } }, isRemoved: () => false };
  const gossip = {
    isAlive: (id: string) => !silent.map(idOf).includes(id),
    addressOf: (id: string) => (id === idOf(1) ? moved : undefined),
  };
  return { records, gossip } as unknown as ClusterView; // the fake has every field that selection reads
}

test("prefers live managers, and keeps the join address as a fallback", () => {
  assert.deepEqual(recordedHosts(viewWith({ silent: [1] })), [hostOf(2), hostOf(1), "lb"]);
  assert.deepEqual(recordedHosts(viewWith({ silent: [2] })), [hostOf(1), hostOf(2), "lb"]);
});

test("searches only if the current manager is down or a manager has moved", () => {
  const views = [{}, { silent: [2, 4] }, { silent: [1] }, { moved: hostOf(99) }].map(viewWith);
  assert.deepEqual(
    views.map((view) => shouldSearch(view, hostOf(1))),
    [false, false, true, true],
  );
});

test("a search tries moved managers, unreachable workers and a different live worker each time", () => {
  const view = viewWith({ silent: [9], moved: hostOf(99) });
  assert.deepEqual(searchHosts(view, 1), [99, 9, 4].map(hostOf));
  assert.deepEqual(searchHosts(view, 2), [99, 9, 5].map(hostOf));
});

test("samples every unreachable manager and eight unreachable workers per round", () => {
  const view = viewWith({ silent: [2, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14] });
  assert.deepEqual(silentHosts(view, 0), [2, 5, 6, 7, 8, 9, 10, 11, 12].map(hostOf));
  assert.deepEqual(silentHosts(view, 1), [2, 13, 14, 5, 6, 7, 8, 9, 10].map(hostOf));
});
