import assert from "node:assert/strict";
import { test } from "node:test";
import { etcdConflict } from "../../../src/cluster/etcd/etcd-versions.ts";
import { newId, systemRandom } from "../../../src/core/index.ts";

const membersOf = (versions: readonly (string | undefined)[]) =>
  versions.map((etcdVersion, at) => ({ id: newId(systemRandom), hostname: `node${at + 1}`, etcdVersion }));

for (const [version, members, expected] of [
  ["3.5.16", ["3.5.30"], undefined],
  ["3.5.16", ["3.4.23"], undefined],
  ["3.4.23", ["3.5.16", "3.4.30"], undefined],
  ["3.6.0", ["3.5.26"], undefined],
  ["3.7.0", ["3.6.11", "3.7.5"], undefined],
  ["3.10.0", ["3.9.0"], undefined],
  ["3.7.0", [undefined], undefined],
  [undefined, ["3.5.16"], undefined],
  ["3.4.23", ["3.5.16"], /^etcd 3.4.23 is older than .* 3.5.16 \(on node1\)\. Install etcd 3.5 instead$/],
  ["3.9.0", [undefined, "3.10.0"], /is older than .* \(on node2\)/],
  [
    "3.6.18",
    ["3.5.30", "3.4.23"],
    /^etcd 3.6.18 is too new .* 3.4.23 \(on node2\)\. Install etcd 3.4 instead/,
  ],
  ["3.6.18", ["3.5.30", "3.5.16"], /first upgrade every manager to 3.5.26 or later$/],
  ["3.7.5", ["3.6.8"], /first upgrade every manager to 3.6.11 or later$/],
  ["3.9.0", ["3.7.5"], /first upgrade every manager to 3.8 or later$/],
] as const)
  test(`${expected ? "refuses" : "admits"} etcd ${version} in a cluster of ${members.map(String)}`, () => {
    const conflict = etcdConflict(newId(systemRandom), version, membersOf(members));
    if (expected === undefined) assert.equal(conflict, undefined);
    else assert.match(conflict ?? "", expected);
  });

test("a member may keep its minor version even in an unsupported mix", () => {
  const members = membersOf(["3.6.8", "3.5.16"]);
  const id = members[0]?.id ?? assert.fail();
  assert.equal(etcdConflict(id, "3.6.18", members), undefined);
  assert.match(etcdConflict(id, "3.7.5", members) ?? "", /too new/);
});

test("a member may return to its previous minor version until the last one is upgraded", () => {
  const rollBack = (versions: readonly string[]) => {
    const members = membersOf(versions);
    return etcdConflict(members[0]?.id ?? assert.fail(), "3.4.23", members);
  };
  assert.equal(rollBack(["3.5.16", "3.4.23"]), undefined);
  assert.match(rollBack(["3.5.16", "3.5.16"]) ?? "", /is older than/);
});
