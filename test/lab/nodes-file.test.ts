import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { test } from "node:test";
import { newNode } from "../../src/lab/lab-node.ts";
import { nodesFileOf, readNodes, writeNodes } from "../../src/lab/nodes-file.ts";
import { withFolder } from "../api/http-fixture.ts";

const process = { pid: 7, startTicks: 12, bootId: "b" };
const started = { ...newNode(1), process };

test("a lab's nodes are read as they were written", () =>
  withFolder(async (folder) => {
    const nodes = [started, newNode(2)];
    writeNodes(folder, nodes);
    assert.deepEqual(readNodes(folder), nodes);
  }));

const withProcess = (fields: object) => JSON.stringify([{ ...started, process: { ...process, ...fields } }]);

const damaged: readonly (readonly [string, string, RegExp])[] = [
  ["is cut off", "[{", /cannot read .*nodes\.json: .*JSON/],
  ["is no list", "{}", /it is no list/],
  ["has null for a node", "[null]", /node 1 has no valid id/],
  ["has a path for an id", '[{"id":"../.."}]', /node 1 has no valid id/],
  ["has a text for a pid", withProcess({ pid: "7" }), /node 1 has no valid process/],
  ["lacks a start time", withProcess({ startTicks: undefined }), /node 1 has no valid process/],
  ["lacks a boot's id", withProcess({ bootId: undefined }), /node 1 has no valid process/],
];

for (const [what, text, message] of damaged)
  test(`a file of nodes that ${what} is refused`, () =>
    withFolder(async (folder) => {
      writeFileSync(nodesFileOf(folder), text);
      assert.throws(() => readNodes(folder), { code: "LAB_NOT_FOUND", message });
    }));
