import assert from "node:assert/strict";
import { test } from "node:test";
import type { Flow } from "../../../../src/api/index.ts";
import { FlowTable } from "../../../../src/cli/ui/watch/flow-table.ts";
import { sampleFlow } from "../../../api/fake-service.ts";

function newTable() {
  const time = { ms: 0 };
  const table = new FlowTable({ monotonic: () => time.ms });
  const add = (fields: Partial<Flow> = {}, kind: "delta" | "total" = "delta") =>
    table.add({ ...sampleFlow, Count: 1, Bytes: 1000, ...fields }, kind);
  const rows = () =>
    table.list().map(({ flow, count, bytesPerSecond }) => `${flow.Verdict} ${count} ${bytesPerSecond}`);
  return { time, table, add, rows };
}

test("averages a flow's byte rate over the last ten seconds", () => {
  const { time, add, rows } = newTable();
  add({ Count: 5, Bytes: 1e9 }, "total");
  add();
  add();
  assert.deepEqual(rows(), ["allowed 7 2000"]);
  time.ms = 3000;
  add();
  add({ Count: 99 }, "total");
  assert.deepEqual(rows(), ["allowed 8 1000"]);
  time.ms = 12_000;
  assert.deepEqual(rows(), ["allowed 8 100"]);
  time.ms = 13_000;
  assert.deepEqual(rows(), ["allowed 8 0"]);
});

test("tracks allowed and denied traffic from external clients separately", () => {
  const { time, table, add, rows } = newTable();
  const from = (Name: string) => ({ From: { Kind: "external", Name, Address: Name } }) as const;
  add({ ...from("192.0.2.8"), Verdict: "denied", Bytes: undefined });
  time.ms = 1;
  add(from("192.0.2.9"));
  assert.deepEqual(rows(), ["denied 1 0", "allowed 1 1000"]);
  add({ ...from("192.0.2.8"), Verdict: "denied", Outdated: true });
  table.evictBefore(1);
  assert.deepEqual(rows(), ["allowed 1 1000"]);
});

test("keeps one row per combination of client, server, port and protocol", () => {
  const { add, rows } = newTable();
  for (const fields of [
    {},
    { From: sampleFlow.To },
    { Port: 1 },
    { Protocol: "udp" },
    { To: sampleFlow.From },
  ])
    add(fields);
  for (const Name of ["192.0.2.8", "192.0.2.9"]) add({ From: { Kind: "external", Name, Address: Name } });
  assert.deepEqual(rows().slice(4), ["allowed 1 1000", "allowed 2 2000"]);
});

test("limits the number of flows per client so that a port scan can't fill the table", () => {
  const { time, table, add } = newTable();
  const scan = (Name: string) =>
    Array.from({ length: 1001 }, (_, Port) => add({ Port, From: { ...sampleFlow.From, Name } })).filter(
      Boolean,
    ).length;
  assert.deepEqual(Array.from({ length: 21 }, (_, at) => scan(`${at}`)).slice(18), [1000, 1000, 0]);
  time.ms = 1;
  assert.equal(scan("0"), 1000);
  table.evictBefore(1);
  assert.deepEqual([table.list().length, scan("new")], [1000, 1000]);
});

test("tracks clients with the same name but different addresses separately", () => {
  const { add, rows } = newTable();
  for (const Address of ["10.0.0.8", "10.0.0.9"]) add({ From: { ...sampleFlow.From, Address } });
  assert.equal(rows().length, 2);
});
