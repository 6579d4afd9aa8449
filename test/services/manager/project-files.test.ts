import assert from "node:assert/strict";
import { test } from "node:test";
import { bundleLabel } from "../../../src/api/index.ts";
import { latestSecrets } from "../../../src/services/secrets/index.ts";
import { changeStorage } from "../../../src/services/storage/record.ts";
import { type ServiceWorld, worldOf } from "./service-world.ts";
import { nodeAt, placementOf, problemsOf, specWith } from "./stateful-world.ts";

const stack = { name: "app", networks: [], prune: false };

async function deployFrom(world: ServiceWorld, node: number, Dir: string, name = "web", Replicas = 2) {
  const mount = {
    Type: "bind",
    Source: `${Dir}/${name}`,
    Target: "/data",
    Project: { Volume: "app.project", Dir },
  };
  const Container = { Command: { Image: name, Mounts: [mount] } };
  const services = [specWith(name, [], { Replicas, Container })];
  const [change] = await world.services.deploy({ ...stack, services, origin: nodeAt(world, node) });
  await world.run(5000);
  return change?.Action;
}

test("relative bind mounts keep their node and path when another manager deploys", async () => {
  const world = await worldOf(3);
  assert.equal(await deployFrom(world, 2, "/srv"), "created");
  assert.equal(await deployFrom(world, 1, "/home"), "unchanged");
  await deployFrom(world, 3, "/opt", "db", 1);
  assert.equal(placementOf(world), "db.1@2 web.1@2 web.2@2");
  assert.equal(world.services.find("db").spec.Container.Command.Mounts[0]?.Source, "/srv/db");
  assert.deepEqual(
    world.running.flatMap(({ spec }) => spec.requiredVolumes ?? []),
    [],
  );
});

test("tasks wait for the next deploy after the project directory is released", async () => {
  const world = await worldOf(2);
  await deployFrom(world, 2, "/srv", "web", 0);
  await world.store.transact((transaction) =>
    changeStorage(transaction, (storage) => storage.release("app.project", nodeAt(world, 2), 0)),
  );
  await world.put({ Replicas: 1 });
  await world.run(5000);
  assert.equal(placementOf(world), "");
  assert.match(problemsOf(world), /project directory was released/);
  await deployFrom(world, 1, "/srv", "web", 1);
  assert.equal(placementOf(world), "web.1@1");
});

test("new content updates the service, and an upload is removed once no rollback needs it", async () => {
  const { services, store } = await worldOf(1);
  const deploy = async (Name: string, content: string) => {
    const configs = [{ Name, Labels: { [bundleLabel]: Name }, Data: btoa(content) }];
    await services.deploy({
      ...stack,
      configs,
      services: [specWith("web", [], { Configs: [{ Name, Bundle: true }] })],
    });
    return `${services.find("web").taskVersion} ${latestSecrets(store, "config").map(({ name }) => name)}`;
  };
  assert.equal(await deploy("a", "old"), "1 a");
  assert.equal(await deploy("b", "old"), "2 a,b");
  assert.equal(await deploy("b", "new"), "3 a,b");
  assert.equal(await deploy("c", "new"), "4 a,c"); // no update has finished, so a rollback restores a
  const removal = await services.deploy({ ...stack, services: [], prune: true });
  assert.deepEqual(
    removal.map(({ Kind }) => Kind),
    ["service"],
    "stack rm removes configs after the tasks stop",
  );
});

test("neither a new directory nor a new constraint separates a service from its files", async () => {
  const world = await worldOf(2);
  await deployFrom(world, 2, "/srv");
  await assert.rejects(deployFrom(world, 2, "/tmp/checkout"), /are in \/srv, not \/tmp\/checkout/);
  const mount = { Type: "bind", Source: "/srv/web", Target: "/data" };
  const services = [specWith("web", [mount], { Constraints: [`node.id==${nodeAt(world, 1).id}`] })];
  await assert.rejects(
    world.services.deploy({ ...stack, services, origin: nodeAt(world, 2) }),
    /leave behind directory .srv.web on host2/,
  );
  const relocated = [specWith("web", [{ ...mount, Source: "/tmp/checkout/web" }])];
  await assert.rejects(
    world.services.deploy({ ...stack, services: relocated }),
    /leave behind directory .srv.web on/,
  );
});

test("refuses a constraint that excludes the project directory", async () => {
  const world = await worldOf(2);
  await deployFrom(world, 2, "/srv", "web", 1);
  await assert.rejects(
    world.put({ Constraints: ["node.hostname==host1"] }),
    /relative bind mounts are on host2, which the constraints of web exclude.*weft volume release app.project/,
  );
});
