import assert from "node:assert/strict";
import { test } from "node:test";
import type { ClusterVolume } from "../../../src/api/index.ts";
import { weft } from "../cli-fixture.ts";
import { data, service, setUp } from "./backup-fixture.ts";

function volume(Name: string, ...BoundTo: string[]): ClusterVolume {
  return { Name, BoundTo, Labels: {}, Engine: "weft", Status: "present", UsedBy: [] };
}

test("cluster restore warns about a volume that may have moved since the backup", async (t) => {
  const clusterVolumes = async () => [
    { Node: "old", Items: [volume("data", "db.1"), volume("shard", "search.1"), volume("cache")] },
    { Node: "older", Items: [{ ...volume("data"), IsReleased: true }] },
    { Node: "new", Items: [volume("data"), volume("shard", "search.2"), volume("cache")] },
  ];
  const file = setUp(t).write("backup", data);
  const { stderr } = await weft(["cluster", "restore", file], { service: { ...service, clusterVolumes } });
  assert.match(stderr, /^weft: warning: the backup binds volume data to old, .* release --to new data.*\n$/);
});
