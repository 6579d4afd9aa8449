import assert from "node:assert/strict";
import { test } from "node:test";
import { checkVolume } from "../../../src/containers/volumes/index.ts";
import { slotVolume } from "../../../src/services/storage/mounts.ts";

test("anonymous volumes get different valid names if their paths differ only outside of ASCII", () => {
  const names = ["/数据", "/文件", "/é", "/è", "/😀", "/😁"].map((path) => slotVolume("db", 1, path));
  assert.equal(new Set(names).size, names.length);
  for (const Name of names) checkVolume({ Name, Options: {} });
});

test("an ASCII path keeps the name that existing volumes have", () => {
  assert.equal(slotVolume("db", 1, "/var/lib/my-db"), "db.anonymous.var-lib-my--db");
});
