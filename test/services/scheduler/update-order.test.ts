import assert from "node:assert/strict";
import { test } from "node:test";
import { ServiceSpec, type ServiceSpecInput } from "../../../src/api/index.ts";
import type { TaskReport } from "../../../src/services/model/protocol.ts";
import { hasEnded } from "../../../src/services/model/records.ts";
import { ServiceWorld } from "../manager/service-world.ts";

type Fields = Partial<ServiceSpecInput>;

const published = { Ports: [{ Published: 8080, Target: 80 }] };
const portLabel = "traefik.http.services.web.loadbalancer.server.port";
const proxied = { Labels: { [portLabel]: "80" } };
const listening = { Listeners: { checked: "", closed: [], served: [80] } };
const mounting = (Type: "volume" | "bind", Source: string, ReadOnly = false): Fields => ({
  ...published,
  Container: { Command: { Mounts: [{ Type, Source, Target: "/data", ReadOnly }] } },
});

/** Returns a spec whose tasks run the command `name`. */
function version(name: string, fields: Fields): ServiceSpec {
  const Command = { ...fields.Container?.Command, Args: [name] };
  return ServiceSpec.parse({ Name: "web", ...fields, Container: { ...fields.Container, Command } });
}

const front = {
  name: "front",
  ipv6: false,
  internal: false,
  subnets: [{ subnet: "10.9.0.0/24" }],
  options: {},
  labels: {},
};

const stackOf = (spec: ServiceSpec) => ({ name: "app", networks: [front], services: [spec], prune: false });
const deploy = (world: ServiceWorld, spec: ServiceSpec) => world.services.deploy(stackOf(spec));

/** Returns a one-node cluster that runs the version "old", whose tasks report `details`. */
async function running(fields: Fields, details: Partial<TaskReport> = {}): Promise<ServiceWorld> {
  const world = new ServiceWorld();
  await world.addNode({ machine: { cpus: 2, memory: 1000, architecture: "x86_64" } });
  world.details = details;
  world.fault = ({ container }) => (container.Command.Args[0] === "bad" ? "exited with code 1" : undefined);
  await deploy(world, version("old", fields));
  await world.run(10_000);
  return world;
}

const commandsOf = ({ running }: ServiceWorld) => running.map(({ container }) => container.Command.Args[0]);

const cases: readonly (readonly [
  what: string,
  fields: Fields,
  order: "start-first" | "stop-first",
  downtime?: RegExp | undefined,
  details?: Partial<TaskReport>,
])[] = [
  ["a published port", published, "start-first"],
  ["proxy labels", proxied, "start-first"],
  ["proxy labels on its container", { Container: proxied }, "start-first"],
  ["a listener on an exposed port", {}, "start-first", undefined, listening],
  ["a read-only volume", mounting("volume", "files", true), "start-first"],
  ["no ports but an explicit order", { Update: { Order: "start-first" } }, "start-first"],
  ["no ports", {}, "stop-first"],
  [
    "an undeclared port without clients",
    {},
    "stop-first",
    /may be a worker/,
    { Listeners: { checked: "", closed: [], open: [80] } },
  ],
  ["its proxy disabled", { Labels: { ...proxied.Labels, "traefik.enable": "false" } }, "stop-first"],
  [
    "an explicit order",
    { ...published, Update: { Order: "stop-first" } },
    "stop-first",
    /order is stop-first/,
  ],
  ["a volume", mounting("volume", "data"), "stop-first", /writable storage/],
  ["an anonymous volume", mounting("volume", ""), "stop-first", /writable storage/],
  ["a host directory", mounting("bind", "/srv"), "stop-first", /writable storage/],
  [
    "an image's VOLUME",
    published,
    "stop-first",
    /writable storage/,
    { Anonymous: [{ Target: "/data", HasFiles: false }] },
  ],
  ["a host port", { Ports: [{ Published: 80, Target: 80, Mode: "host" }] }, "stop-first", /host port/],
  ["host networking", { ...proxied, Container: { NetworkMode: "host" } }, "stop-first", /host port/],
  [
    "a static address",
    { ...published, Container: { Networks: [{ Network: "front", IPv4Address: "10.9.0.9" }] } },
    "stop-first",
    /static address/,
  ],
  ["manual failover", { ...published, Failover: "manual" }, "stop-first", /failover is manual/],
  [
    "no room for two tasks",
    { ...published, Reservations: { Memory: 600 } },
    "stop-first",
    /unreserved memory/,
  ],
];

for (const [what, fields, order, downtime, details] of cases)
  test(`a service with ${what} is updated ${order}`, async () => {
    const world = await running(fields, details);
    const [, planned] = (await world.services.plan(stackOf(version("new", fields)))).changes;
    assert.match(planned?.Downtime ?? "", downtime ?? /^$/);

    let [overlaps, isDown] = [false, false];
    world.onStep = () => {
      overlaps ||=
        world.services.tasks().filter((task) => task.node && !task.spec.isHeld && !hasEnded(task)).length > 1;
      isDown ||= world.running.length === 0;
    };
    await deploy(world, version("new", fields));
    await world.run(30_000);
    assert.deepEqual([overlaps, isDown], order === "start-first" ? [true, false] : [false, true]);
    assert.deepEqual([world.services.all()[0]?.update?.state, commandsOf(world)], ["completed", ["new"]]);
  });

test("a server that gains a host directory stops first", async () => {
  const world = await running(published);
  world.onStep = () => {
    const started = world.services
      .tasks()
      .filter((task) => task.node && !task.spec.isHeld && !hasEnded(task));
    assert.ok(started.length <= 1);
  };
  await deploy(world, version("new", mounting("bind", "/srv")));
  await world.run(30_000);
  assert.deepEqual(commandsOf(world), ["new"]);
});

test("a dry run reports no downtime if other replicas keep serving", async () => {
  const fields: Fields = { ...published, Replicas: 2, Update: { Order: "stop-first" } };
  const world = await running(fields);
  const [, planned] = (await world.services.plan(stackOf(version("new", fields)))).changes;
  assert.deepEqual([planned?.Restarts, planned?.Downtime], [true, undefined]);
});

test("a new task starts on the node of the task that it replaces", async () => {
  const world = await running(published);
  await world.addNode();
  await deploy(world, version("new", published));
  await world.run(30_000);
  assert.deepEqual(
    world.running.map(({ node }) => node),
    [world.nodes[0]?.id],
  );
});

test("only the first task of a new version is on probation", async () => {
  const fields = { ...published, Replicas: 3 };
  const world = await running(fields);
  await deploy(world, version("new", fields));
  await world.run(60_000);
  assert.deepEqual(
    world.running.flatMap(({ spec }) => spec.probationMs ?? []),
    [5000],
  );
});

test("replacements and added replicas wait for the ports that the service's tasks serve", async () => {
  const world = await running({}, listening);
  await deploy(world, version("new", { Replicas: 2 }));
  await world.run(60_000);
  const tasks = world.running.toSorted((a, b) => a.slot - b.slot);
  assert.deepEqual(
    tasks.map(({ spec }) => [spec.awaitedPorts, spec.mustListen !== undefined]),
    [
      [[80], true],
      [[80], false],
    ],
  );
});

for (const [what, fields, awaited] of [
  ["proxy labels", proxied, []],
  ["an exposed port", { Container: { ExposedPorts: ["80"] } }, []],
  ["host networking", { ...proxied, Container: { NetworkMode: "host" } }, undefined],
  ["no ports", {}, undefined],
] satisfies readonly (readonly [string, Fields, unknown])[])
  test(`the first tasks of a service with ${what} ${awaited ? "wait" : "don't wait"} for a listener`, async () => {
    const world = await running({ ...fields, Replicas: 2 }, { Listeners: { checked: "", closed: [] } });
    const awaitedPorts = () => world.running.map(({ spec }) => spec.awaitedPorts);
    assert.deepEqual(awaitedPorts(), [awaited, awaited]);
    // These tasks never listened, so their replacements don't wait again.
    await deploy(world, version("new", { ...fields, Replicas: 2 }));
    await world.run(60_000);
    assert.deepEqual(awaitedPorts(), [undefined, undefined]);
  });

const pausing: Fields = { Update: { FailureAction: "pause" } };

for (const [what, before, after, state, commands] of [
  ["a server", published, published, "paused", ["old"]],
  [
    "a server whose port moved",
    published,
    { Ports: [{ Published: 80, Target: 8080 }] },
    "rolled-back",
    ["old"],
  ],
  ["a server whose port label changed", proxied, { Labels: { [portLabel]: "81" } }, "rolled-back", ["old"]],
  ["a worker", {}, {}, "rolled-back", ["old"]],
  ["one of two workers", { Replicas: 2 }, { Replicas: 2 }, "paused", ["old"]],
  ["a worker that asks to pause", pausing, pausing, "paused", []],
  ["a task with a volume", mounting("volume", "data"), mounting("volume", "data"), "paused", []],
  ["a task with a host directory", mounting("bind", "/srv"), mounting("bind", "/srv"), "paused", []],
  ["a task that gains a volume", published, mounting("volume", "data"), "paused", []],
] satisfies readonly (readonly [string, Fields, Fields, string, string[]])[])
  test(`a failed update of ${what} is ${state}`, async () => {
    const world = await running(before);
    await deploy(world, version("bad", after));
    await world.run(30_000);
    assert.deepEqual([world.services.all()[0]?.update?.state, commandsOf(world)], [state, commands]);
  });

test("a failed update is not rolled back to a version that never worked", async () => {
  const world = await running({});
  await world.services.remove("web");
  await deploy(world, version("bad", {}));
  await world.run(3000);
  await deploy(world, version("bad", { ForceUpdate: 1 }));
  await world.run(10_000);
  assert.equal(world.services.all()[0]?.update?.state, "paused");
});

for (const [fault, state, count] of [
  [undefined, "completed", 2],
  ["exited with code 1", "paused", 1],
] as const)
  test(`redeploying an unchanged stack retries a task that is never restarted, and is ${state}`, async () => {
    const fields: Fields = { Replicas: 2, Restart: { Condition: "none" } };
    const world = await running(fields);
    await deploy(world, version("new", fields));
    await world.run(30_000);
    const [crashed = assert.fail(), healthy = assert.fail()] = world.running;
    await world.fail(crashed);
    await world.run(10_000);
    assert.equal(world.running.length, 1);

    world.fault = () => fault;
    await deploy(world, version("new", fields));
    await world.run(30_000);
    assert.deepEqual([world.services.all()[0]?.update?.state, world.running.length], [state, count]);
    assert.ok(world.running.some(({ id }) => id === healthy.id));
  });

test("a failed retry doesn't roll a service back", async () => {
  const fields: Fields = { Restart: { Condition: "none" } };
  const world = await running(fields);
  await deploy(world, version("new", fields));
  await world.run(30_000);
  await world.fail(world.running[0] ?? assert.fail());
  world.fault = () => "exited with code 1";
  await deploy(world, version("new", fields));
  await world.run(30_000);
  assert.equal(world.services.all()[0]?.spec.Container.Command.Args[0], "new");
});

test("a rollback stops first if the update does", async () => {
  const fields: Fields = { ...published, Update: { Order: "stop-first" }, Rollback: { Parallelism: 2 } };
  const world = await running(fields);
  await deploy(world, version("new", fields));
  await world.run(30_000);
  let isDown = false;
  world.onStep = () => {
    isDown ||= world.running.length === 0;
  };
  await world.services.rollBack("web");
  await world.run(30_000);
  assert.deepEqual([isDown, commandsOf(world)], [true, ["old"]]);
});

test("an old task is restarted while an update whose task never listened is paused", async () => {
  const world = await running(published);
  world.listenFault = ({ container }) => (container.Command.Args[0] === "deaf" ? "listens on 81" : "");
  await deploy(world, version("deaf", published));
  await world.run(10_000);
  await world.fail(world.running[0] ?? assert.fail());
  await world.run(20_000);
  assert.deepEqual([world.services.all()[0]?.update?.state, commandsOf(world)], ["paused", ["old"]]);
});

test("a server that exits with code 0 before it listens fails the update under any restart policy", async () => {
  const fields: Fields = { ...published, Restart: { Condition: "on-failure" } };
  const world = await running(fields);
  world.faultState = "complete";
  await deploy(world, version("bad", fields));
  await world.run(20_000);
  assert.deepEqual([world.services.all()[0]?.update?.state, commandsOf(world)], ["paused", ["old"]]);
});

for (const [what, served, awaited] of [
  ["has worked", [80], [81]],
  ["is only a placeholder", undefined, undefined],
] as const)
  test(`a published service ${awaited ? "waits for" : "ignores"} a port label that ${what}`, async () => {
    const Listeners = { checked: "", closed: [], ...(served && { served: [...served] }) };
    const world = await running({ ...published, ...proxied }, { Listeners });
    await deploy(world, version("new", { ...published, Labels: { [portLabel]: "81" } }));
    await world.run(30_000);
    assert.deepEqual(world.running[0]?.spec.awaitedPorts, awaited);
  });
