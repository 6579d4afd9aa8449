import assert from "node:assert/strict";
import { test } from "node:test";
import { Mount } from "../../../src/api/index.ts";
import {
  distinctSlots,
  isStorage,
  mayPersistWrites,
  slotVolume,
} from "../../../src/services/storage/mounts.ts";
import { hostPath, owned, specOf } from "./storage-world.ts";

const project = { ...hostPath("/tmp/app/data"), Project: { Volume: "app.project", Dir: "/tmp/app" } };

for (const [what, expected, mount, failover, kind] of [
  ["a named volume", true, owned()],
  ["a named volume under automatic failover", true, owned(), "auto"],
  ["a host directory", true, hostPath()],
  ["a directory whose name starts like a system directory's", true, hostPath("/tmpfiles")],
  ["a mounted disk", true, hostPath("/run/media/disk")],
  ["a project in /tmp", true, project],
  ["a network directory under automatic failover", true, hostPath(), "auto", "network"],
  ["a local directory under automatic failover", false, hostPath(), "auto", "directory"],
  ["a file", false, hostPath(), undefined, "disposable"],
  ["the root directory", false, hostPath("/")],
  ["a log directory", false, hostPath("/var/log/app/")],
  ["Docker's socket", false, hostPath("/var/run/docker.sock")],
  ["a volume for each task", false, owned("data{{.Task.ID}}")],
  ["a disposable volume", false, { ...owned(), Volume: { Labels: { "weft.disposable": "true" } } }],
  ["a tmpfs", false, { Type: "tmpfs", Target: "/data" }],
])
  test(`${what} ${expected ? "is" : "is not"} storage`, () =>
    assert.equal(isStorage(Mount.parse(mount), failover, kind), expected));

test("Docker's socket doesn't make a task a writer", () =>
  assert.equal(mayPersistWrites(Mount.parse(hostPath("/var/run/docker.sock"))), false));

test("slots differ only if a name depends on them, and a global service has slot 0", () => {
  const slotsOf = (fields) => distinctSlots({ spec: specOf("db", fields) });
  assert.deepEqual(slotsOf({ Replicas: 2 }), [1]);
  assert.deepEqual(slotsOf({ Replicas: 2, Mounts: [owned("data{{.Task.Slot}}")] }), [1, 2]);
  assert.deepEqual(slotsOf({ Mode: "global" }), [0]);
});

test("names a slot's anonymous volume after its path", () => {
  assert.equal(slotVolume("app_db", 1, "/var/lib/my-db/"), "app_db.anonymous.var-lib-my--db");
  assert.equal(slotVolume("app_db", 2, "/data"), "app_db.2.anonymous.data");
});
