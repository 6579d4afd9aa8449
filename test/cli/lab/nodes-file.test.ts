import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { test } from "node:test";
import { newNode } from "../../../src/cli/lab/lab-node.ts";
import { nodesFileOf, readNodes, writeNodes } from "../../../src/cli/lab/nodes-file.ts";
import { withDir } from "../../api/http-fixture.ts";

const process = { pid: 7, startTicks: 12, bootId: "b" };
const started = { ...newNode(1), process };

test("round-trips a lab's node list through nodes.json", () =>
  withDir(async (dir) => {
    const nodes = [started, newNode(2)];
    writeNodes(dir, nodes);
    assert.deepEqual(readNodes(dir), nodes);
  }));

const withProcess = (fields: object) => JSON.stringify([{ ...started, process: { ...process, ...fields } }]);

const damaged: readonly (readonly [string, string, RegExp])[] = [
  ["is truncated", "[{", /cannot read .*nodes\.json: .*JSON/],
  ["is not an array", "{}", /expected a JSON array/],
  ["has a null node", "[null]", /node 1 has an invalid ID/],
  ["has a path as an ID", '[{"id":"../.."}]', /node 1 has an invalid ID/],
  ["has a string PID", withProcess({ pid: "7" }), /node 1 has an invalid process entry/],
  ["has no start time", withProcess({ startTicks: undefined }), /node 1 has an invalid process entry/],
  ["has no boot ID", withProcess({ bootId: undefined }), /node 1 has an invalid process entry/],
];

for (const [what, text, message] of damaged)
  test(`rejects a nodes.json that ${what}`, () =>
    withDir(async (dir) => {
      writeFileSync(nodesFileOf(dir), text);
      assert.throws(() => readNodes(dir), { code: "LAB_NOT_FOUND", message });
    }));
