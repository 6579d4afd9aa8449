import assert from "node:assert/strict";
import { test } from "node:test";
import { listVolumes } from "../../../src/services/cluster-volumes.ts";
import { Services } from "../../../src/services/index.ts";
import { specWith, volume } from "../manager/stateful-world.ts";
import { moveFixture } from "./move-fixture.ts";

test("rejects an impossible move before stopping any task", async (t) => {
  const { fixture, move, deploy, users, hooks } = await moveFixture(t);
  const [task = assert.fail()] = fixture.tasks().flat();
  await assert.rejects(move("host3", "typo"), { code: "VOLUME_NOT_FOUND" });
  users.push("shell");
  await assert.rejects(move(), /in use by shell/);
  users.pop();
  hooks.set("check", () => assert.fail("no tar"));
  await assert.rejects(move(), /node host2: no tar/);
  await deploy("pinned", ["data"], { Constraints: ["node.hostname!=host3"] });
  await assert.rejects(move(), /constraints of service pinned exclude node host3/);
  await deploy("backup", ["data"], { Mode: "global", AllowMultipleWriters: true });
  await assert.rejects(move("host1"), /global service backup/);
  await fixture.host(3).stop();
  await fixture.pass(1);
  await assert.rejects(move(), /node host3 is away/);
  assert.ok(fixture.tasks().flat().includes(task));
});

test("rejects a target without enough disk space", async (t) => {
  const { fixture, move, sizes, namesOn } = await moveFixture(t);
  const tasks = fixture.tasks();
  sizes.bytes = 2 ** 52;
  await assert.rejects(move(), /node host3: not enough disk space/);
  assert.deepEqual([fixture.tasks(), namesOn(3)], [tasks, []]);
});

test("rejects a volume that is tied to a project directory, and lists the directory", async (t) => {
  const { fixture, move, during } = await moveFixture(t);
  const Project = { Volume: "app.project", Dir: "/srv" };
  const mounts = [volume(), { Type: "bind", Source: "/srv/web", Target: "/web", Project }];
  const stack = {
    name: "app",
    networks: [],
    prune: false,
    services: [specWith("web", mounts, { Replicas: 0 })],
  };
  await during(
    Services.of(fixture.manager).deploy({ ...stack, origin: { id: fixture.idOf(2), hostname: "host2" } }),
  );
  for (const name of ["data", "app.project"])
    await assert.rejects(move("host3", name), /relative bind mount/);
  const lists = await during(listVolumes(fixture.host(1).node, {}));
  assert.deepEqual(
    lists.flatMap(({ Items }) => Items.map(({ Name, Status }) => `${Name} ${Status}`)),
    ["app.project directory", "data present"],
  );
});

test("rejects a volume whose service is also pinned by a host directory, until it may fail over", async (t) => {
  const { fixture, move, during } = await moveFixture(t);
  const services = Services.of(fixture.manager);
  const update = async (fields: object) => {
    const mounts = [volume(), { Type: "bind", Source: "/usr", Target: "/files" }];
    await during(services.update("db", specWith("db", mounts, fields), services.find("db").version));
    await fixture.pass(10);
  };
  await update({});
  await assert.rejects(move(), /also keeps data in directory .* on host2.*--failover auto db/);
  await update({ Failover: "auto" });
  await move();
  assert.deepEqual(fixture.counts(), [0, 0, 1]);
});
