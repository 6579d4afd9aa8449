import assert from "node:assert/strict";
import { test } from "node:test";
import { matchesOf, membersOf, withPeers } from "../../../../src/cli/ui/map/filter.ts";
import { sampleCluster, snapshotOf, withFaults } from "../sample-cluster.ts";

const snapshot = snapshotOf(withFaults(sampleCluster()));
const namesOf = (ids: ReadonlySet<string> | undefined) =>
  ids &&
  snapshot.items
    .filter(({ id }) => ids.has(id))
    .map(({ name }) => name.replace("shop_", ""))
    .sort()
    .join(" ");

for (const [search, scope, names] of [
  [" ", "", undefined],
  ["PROXY", "", "proxy proxy.1"],
  ["10.0.0.4", "", "report.1"],
  ["weft.service=shop_db", "", "db.1"],
  ["db.1.0123", "", "db.1"],
  ["docker front", "", "app.1"],
  ["failed", "", "cache.1"],
  ["network", "", ""],
  ["6379", "", "cache.1"],
  ["node2", "", "app.1 node2 report.1"],
  ["", "engine:podman", "db.1"],
  ["", "node:node2", "app.1 node2 report.1"],
  ["rep", "node:node2", "report.1"],
  ["", "network:shop_front", "app app.1 front proxy proxy.1"],
  ["", "denied", "db.1 report.1"],
  ["", "problems", "cache cache.1 node3"],
] as const)
  test(`searching for "${search}" in scope "${scope}" matches: ${names}`, () => {
    assert.equal(namesOf(matchesOf(snapshot, { search, scope })), names);
  });

test("withPeers extends search results to the containers that talk directly with a match", () => {
  const app = matchesOf(snapshot, { search: "shop_app.1", scope: "" }) ?? assert.fail();
  assert.equal(namesOf(withPeers(snapshot, app)), "app.1 cache.1 db.1 proxy.1");
});

test("membersOf returns the containers of a service, network or node", () => {
  const members = (name: string) =>
    namesOf(
      new Set(
        membersOf(snapshot, snapshot.items.find((item) => item.name === name) ?? assert.fail()).map(
          ({ id }) => id,
        ),
      ),
    );
  assert.deepEqual(["shop_db", "shop_front", "node2", "shop_db.1"].map(members), [
    "db.1",
    "app.1 proxy.1",
    "app.1 report.1",
    "",
  ]);
});
