import assert from "node:assert/strict";
import { test } from "node:test";
import { clusterSchema, hostSchema } from "../../../src/migrations/index.ts";
import { changeProblem, frozenProblem, protocol, snapshotFile, store } from "./versions.ts";

/** The oldest format that a release wrote, and the first snapshot of each kind. */
const oldestFormat = 3;
const firstSnapshots = { store: 4, protocol: 1 };

function range(first: number, last: number): readonly number[] {
  return Array.from({ length: last - first + 1 }, (_, at) => first + at);
}

function failOn(problem: string | undefined): void {
  if (problem !== undefined) assert.fail(problem);
}

test("stored data matches the snapshot of its format version", () => failOn(changeProblem(store)));

test("messages between nodes match the snapshot of their protocol version", () =>
  failOn(changeProblem(protocol)));

test("frozen messages have only gained optional fields since any protocol version", () =>
  failOn(frozenProblem(protocol)));

for (const { name, version, recorded } of [store, protocol])
  test(`keeps the snapshot of every earlier ${name} version, and has none of a later one`, () => {
    const files = (versions: readonly number[]) => versions.map((one) => snapshotFile(name, one));
    const others = [...recorded.keys()].filter((one) => one !== version);
    assert.deepEqual(files(others), files(range(firstSnapshots[name], version - 1)));
  });

test("has a migration from every earlier format", () => {
  for (const { migrations } of [hostSchema, clusterSchema])
    for (const version of range(oldestFormat, store.version - 1))
      assert.ok(
        migrations.some(({ from }) => from === version),
        `Add a migration from format ${version} to the list in src/migrations/formats.ts.`,
      );
});
