import assert from "node:assert/strict";
import { test } from "node:test";
import { bundleLabel, ServiceSpec, type StackRollback, StackSpec } from "../../../src/api/index.ts";
import { clusterPolicies } from "../../../src/policy/index.ts";
import { HostServices } from "../../../src/services/index.ts";
import type { StackRequest } from "../../../src/services/manager/put-stack.ts";
import { retainedImages } from "../../../src/services/manager/routes.ts";
import { planRollback } from "../../../src/services/manager/stack-rollback.ts";
import { lastDeployTable } from "../../../src/services/model/last-deploy.ts";
import { dataTable, loginTable } from "../../../src/services/secrets/index.ts";
import { ServiceFixture } from "../../cluster/simulation/service-fixture.ts";
import { dbPolicy } from "../../policy/policy-fixture.ts";
import { worldOf } from "./service-world.ts";
import { specWith, volume } from "./stateful-world.ts";

/** Returns the service that is named after its image, such as `web` for `web:1`. The tag `bad` crashes. */
const specOf = (Image: string, fields = {}) =>
  ServiceSpec.parse({
    Name: Image.split(":")[0],
    Container: { Command: { Image } },
    ...(Image.startsWith("job") && { Mode: "replicated-job" }),
    ...fields,
  });

async function stackWorld() {
  const world = await worldOf(2);
  const { services, store } = world;
  world.fault = ({ container: { Command } }) => {
    world.faultState = Command.Image?.endsWith(":bad") ? "failed" : "complete";
    return /^job|:bad$/.test(Command.Image ?? "") ? "exited" : undefined;
  };
  const send = async (request: Partial<StackRequest>) => {
    const changes = await services.deploy({
      name: "app",
      networks: [],
      services: [],
      prune: true,
      ...request,
    });
    await world.run(40_000);
    return changes.map(({ Name, Action }) => `${Name} ${Action}`).join(", ");
  };
  return {
    world,
    send,
    deploy: (images: string, request: Partial<StackRequest> = {}) =>
      send({ services: images.split(" ").map((image) => specOf(image)), ...request }),
    rollBack: () => {
      const { Services, Step, Registries } = planRollback(store, "app", {}).deploy;
      return send({
        services: Services,
        step: Step,
        logins: Registries?.AuthConfigs ?? [],
        configs: [],
        isRollback: true,
      });
    },
    update: async (name: string, fields: Partial<ServiceSpec>) => {
      const { spec, version } = services.find(name);
      await services.update(name, { ...spec, ...fields }, version);
      await world.run(40_000);
    },
    images: () =>
      services
        .all()
        .map(({ spec }) => spec.Container.Command.Image)
        .sort()
        .join(" "),
  };
}

test("undoes only the last deploy that changed something, however often it is repeated", async () => {
  const { deploy, rollBack, images } = await stackWorld();
  for (const stack of ["db:1 web:1", "db:2 web:1", "db:2 web:2", "db:2 web:2"]) await deploy(stack);
  assert.deepEqual([await rollBack(), images()], ["web updated", "db:2 web:1"]);
  assert.deepEqual([await rollBack(), images()], ["web unchanged", "db:2 web:1"]);
  await deploy("db:3 web:1");
  assert.deepEqual([await rollBack(), images()], ["db updated", "db:2 web:1"]);
});

test("the steps of a deploy count as one, and a first deploy or a removed stack has no target", async () => {
  const { world, send, deploy, rollBack, images } = await stackWorld();
  const inSteps = async (stack: string) => {
    await deploy(stack, { step: { Services: ["db"], Pending: ["web"] } });
    await deploy(stack, { step: { Services: ["web"], Pending: [] } });
  };
  await inSteps("db:1 web:1");
  assert.throws(rollBack, /no previous successful deploy/);
  for (const stack of ["db:2 web:1", "db:3 web:2", "db:3 web:2"]) await inSteps(stack);
  await rollBack();
  assert.equal(images(), "db:2 web:1");
  await send({});
  assert.deepEqual(lastDeployTable.list(world.store), []);
  assert.throws(rollBack, { code: "STACK_NOT_FOUND" });
});

for (const [failure, services, step] of [
  ["stopped halfway", [specOf("web:1")], { Services: ["db"], Pending: ["web"] }],
  ["paused", [specOf("web:bad", { Update: { FailureAction: "pause" } })]],
  ["rolled back automatically", [specOf("web:bad", { Update: { FailureAction: "rollback" } })]],
  ["has a failed job", [specOf("web:1"), specOf("job:bad")]],
] as const)
  test(`skips a deploy that ${failure}, even if it was retried`, async () => {
    const { send, deploy, rollBack, images } = await stackWorld();
    await deploy("db:1 web:1");
    const failing = {
      services: [specOf("db:2"), ...services],
      step: step && { Services: [...step.Services], Pending: [...step.Pending] },
    };
    for (const _ of [1, 2]) await send(failing);
    await deploy("db:2 web:3");
    await rollBack();
    assert.equal(images(), "db:1 web:1");
    for (const stack of ["db:4 web:4", "db:5 web:5"]) await deploy(stack);
    await rollBack();
    assert.equal(images(), "db:4 web:4");
  });

test("a deploy that succeeded stays the target if its services fail later", async () => {
  const { world, deploy, rollBack, images } = await stackWorld();
  for (const stack of ["web:1", "new:1 web:2"]) await deploy(stack);
  const { fault } = world;
  world.fault = () => "crashed";
  world.faultState = "failed";
  for (const task of world.running) await world.fail(task);
  await world.run(20_000);
  world.fault = fault;
  await deploy("new:2 web:3");
  await rollBack();
  assert.equal(images(), "new:1 web:2");
});

test("a service that stays broken doesn't make later deploys count as failed", async () => {
  const { deploy, rollBack, images } = await stackWorld();
  for (const stack of ["web:1", "new:bad web:2", "new:bad web:3", "new:bad web:4"]) await deploy(stack);
  await rollBack();
  assert.equal(images(), "new:bad web:3");
});

test("keeps manual replica counts, and manual updates of services that the deploy didn't change", async () => {
  const { world, send, deploy, update, rollBack } = await stackWorld();
  await deploy("api:1 db:1 web:1");
  await send({ services: [specOf("api:2", { Replicas: 2 }), specOf("db:1"), specOf("web:2")] });
  for (const name of ["db", "web"]) await update(name, { Replicas: 3, Balance: "client" });
  await rollBack();
  const stateOf = (name: string) => {
    const { Replicas, Balance } = world.services.find(name).spec;
    return [Replicas, Balance === "client"];
  };
  assert.deepEqual(["api", "db", "web"].map(stateOf), [
    [1, false],
    [3, true],
    [3, false],
  ]);
});

test("never runs a job, and deploying the same file again retries only a failed one", async () => {
  const { world, deploy, rollBack, images } = await stackWorld();
  const runs = () => world.services.index.tasksOf(world.services.find("job").id).map(({ id }) => id);
  await deploy("job:1 web:1");
  for (const [job, action] of [
    ["job:2", "unchanged"],
    ["job:bad", "updated"],
  ]) {
    await deploy(`${job} web:2`);
    const before = runs();
    assert.deepEqual(
      planRollback(world.store, "app", {}).jobs.map(({ Name }) => Name),
      ["job"],
    );
    await rollBack();
    assert.deepEqual([images(), runs()], [`${job} web:1`, before]);
    assert.equal(await deploy(`${job} web:1`), `job ${action}, web unchanged`);
  }
});

test("keeps what a pruned service needs, restores it and removes an added one", async () => {
  const { world, send, rollBack } = await stackWorld();
  const { store, services } = world;
  const secrets = (Data: string) => [{ Name: "key", Labels: {}, Data }];
  const logins = [{ Registry: "docker.io", Username: "ann", Password: "secret" }];
  await send({
    services: [
      specOf("old:1", { Secrets: [{ Name: "key" }], Configs: [{ Name: "files" }] }),
      specOf("web:1"),
    ],
    secrets: secrets("b25l"),
    configs: [{ Name: "files", Labels: { [bundleLabel]: "" }, Data: "W10=" }],
    logins,
  });
  await send({ services: [specOf("new:1"), specOf("web:1")], secrets: secrets("dHdv"), configs: [] });
  assert.ok(retainedImages(store).includes("old:1"));
  assert.equal(await rollBack(), "new removed, old created");
  const { id, spec } = services.find("old");
  assert.deepEqual(
    [dataTable.get(store, spec.Secrets[0]?.Id ?? ""), loginTable.get(store, id)],
    ["b25l", logins],
  );
});

test("refuses to leave behind a volume that the deploy added", async () => {
  const { send, rollBack } = await stackWorld();
  for (const mounts of [[], [volume()]]) await send({ services: [specWith("db", mounts)] });
  await assert.rejects(rollBack(), { code: "VOLUME_CONFLICT" });
});

test("restores policies and pinned images, and prunes only in the last step", async () => {
  const fixture = await ServiceFixture.create(1);
  const { node, policies } = fixture.host(1);
  let digest = "";
  const services = new HostServices(
    node,
    fixture.manager.clock,
    async () => digest,
    policies,
    async () => undefined,
  );
  const imageOf = async () => (await services.service("web")).Spec.Container.Command.Image;
  const deploy = async (digit: string, images: readonly string[], Policies: readonly object[]) => {
    digest = `sha256:${digit.repeat(64)}`;
    const stack = StackSpec.parse({ Services: images.map((image) => specOf(image)), Policies });
    await fixture.cluster.during(services.deployStack("app", stack));
    await fixture.pass(20);
  };
  const rollBack = async (request: StackRollback) =>
    (await fixture.cluster.during(services.rollbackStack("app", request))).map(
      ({ Name, Action }) => `${Name} ${Action}`,
    );

  await deploy("1", ["web:main"], [dbPolicy]);
  const before = [await imageOf(), clusterPolicies(node.manager.store)];
  await deploy(
    "2",
    ["web:main", "new:main"],
    [
      { ...dbPolicy, ingress: [] },
      { ...dbPolicy, name: "extra" },
    ],
  );
  assert.deepEqual(await rollBack({ Step: { Services: ["web"], Pending: ["new"] } }), [
    "db updated",
    "web updated",
  ]);
  assert.deepEqual(await rollBack({ Step: { Services: ["new"], Pending: [] } }), [
    "new removed",
    "extra removed",
    "db unchanged",
  ]);
  assert.deepEqual([await imageOf(), clusterPolicies(node.manager.store)], before);
});

test("restores a scheduled job without running it", async () => {
  const { world, send, rollBack, images } = await stackWorld();
  for (const image of ["job:1", "job:2"]) await send({ services: [specOf(image, { Schedule: "@yearly" })] });
  await rollBack();
  assert.deepEqual([images(), world.services.tasks()], ["job:1", []]);
});

test("only a rollback can remove a schedule, since that starts the service", async () => {
  const { send, deploy, rollBack, world } = await stackWorld();
  await deploy("web:1");
  await send({ services: [specOf("web:2", { Mode: "replicated-job", Schedule: "@yearly" })] });
  await assert.rejects(deploy("web:2"), /would start right away/);
  await rollBack();
  assert.equal(world.running.length, 1);
});
