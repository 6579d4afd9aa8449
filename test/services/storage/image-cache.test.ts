// A deploy's answer must not depend on which images the nodes have. In these tests, they have none.

import assert from "node:assert/strict";
import { test } from "node:test";
import { StackSpec } from "../../../src/api/index.ts";
import { HostServices } from "../../../src/services/index.ts";
import { changeStorage } from "../../../src/services/storage/record.ts";
import { ServiceFixture } from "../../cluster/simulation/service-fixture.ts";

/** Returns a function that deploys the service `app_db`. Only `postgres` declares a `VOLUME`. */
function deployerOn(fixture: ServiceFixture) {
  const { node, policies } = fixture.host(1);
  const api = new HostServices(
    node,
    node.manager.clock,
    async () => `sha256:${"5d".repeat(32)}`,
    policies,
    async (image) => ({
      Entrypoint: [],
      Cmd: ["serve"],
      Volumes: image.startsWith("postgres") ? ["/data"] : [],
    }),
  );
  return async (Image: string, { Replicas = 1, ...fields }: Record<string, unknown> = {}) => {
    const Services = [{ Name: "app_db", Replicas, Container: { Command: { Image }, NetworkMode: "none" } }];
    const changes = await fixture.cluster.during(
      api.deployStack("app", StackSpec.parse({ Services, ...fields })),
    );
    return changes.find(({ Kind }) => Kind === "service");
  };
}

test("the plan names the pin that an update's new image adds, and no pin that the old image had", async () => {
  const deploy = deployerOn(await ServiceFixture.create(1));
  await deploy("web:1");
  assert.match((await deploy("postgres:1"))?.Placement ?? "", /anonymous volume \/data/);
  assert.equal((await deploy("postgres:2"))?.Placement, undefined);
});

test("reads the images that only --abandon-data needs", async () => {
  const fixture = await ServiceFixture.create(1);
  const deploy = deployerOn(fixture);
  await deploy("postgres:1", { Replicas: 0 });
  const record = {
    source: "app_db.anonymous.data",
    node: { id: fixture.idOf(1), hostname: "host1" },
    users: [{ service: "app_db", slot: 1, target: "/data" }],
    changed: 0,
  };
  await fixture.manager.store.transact((transaction) =>
    changeStorage(transaction, (storage) => storage.put({ ...record, state: "current" })),
  );
  const request = { Replicas: 0, AbandonData: true, Registries: { Resolve: "never" } };
  assert.equal((await deploy("web:1", request))?.Action, "updated");
});
