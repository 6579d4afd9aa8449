import assert from "node:assert/strict";
import { test } from "node:test";
import { listenAdvice, ServiceSpec } from "../../../src/api/index.ts";
import { routeFindings } from "../../../src/services/manager/check-routes.ts";
import { statusFindings } from "../../../src/services/manager/service-findings.ts";
import { configurationFindings } from "../../../src/services/manager/service-warnings.ts";
import { worldOf } from "./service-world.ts";

const findingsWith = (fields) =>
  statusFindings({
    spec: { Name: "web" },
    problems: [],
    crashLoops: [],
    closedPorts: [],
    warnings: [],
    ...fields,
  });
const reasonsIn = (world) =>
  world.services
    .status()
    .flatMap(statusFindings)
    .map(({ Reason }) => Reason)
    .join();

for (const [Code, level, isListener] of [
  ["no-udp-listener", "warning", true],
  ["no-tcp-listener", "problem", true],
  ["port-unavailable", "problem", false],
  ["no-matching-address", "problem", false],
])
  test(`reports the port error ${Code} as a ${level} regardless of the message text`, () => {
    for (const Message of ["", "it listens elsewhere (UDP)"]) {
      const [finding] = findingsWith({ closedPorts: [{ Code, Message }] });
      assert.deepEqual(
        [finding.Subject, finding.Level, finding.Advice === listenAdvice],
        ["web", level, isListener],
      );
    }
  });

test("suggests a rollback for a paused update, but not for a paused restart", () => {
  for (const isRestart of [true, undefined]) {
    const [{ Advice }] = findingsWith({
      update: { state: "paused", message: "task failed", changed: 0, isRestart },
    });
    assert.equal(Advice.includes("weft service rollback web"), !isRestart);
  }
});

test("advises a rebalance for crowded replicas only if it can move them", () => {
  assert.match(findingsWith({ crowding: { node: "east" } })[0].Advice, /weft service restart web`$/);
  assert.match(
    findingsWith({ crowding: { node: "east", rebalanceTo: "west" } })[0].Advice,
    /--rebalance west`$/,
  );
});

test("uses different reasons for missing replicas and unevenly spread replicas", () => {
  const findings = findingsWith({
    problems: [{ message: "a" }, { message: "b" }],
    crowding: { node: "east" },
  });
  assert.deepEqual(
    findings.map(({ Reason, Args }) => [Reason, Args]),
    [
      ["service/tasks-missing", { service: "web", message: "a", more: 1 }],
      ["service/unbalanced", { service: "web", node: "east" }],
    ],
  );
});

/** Lets each task run for `runMs` and end in `State`. Returns what was listed from the second exit on. */
async function keepEnding(world, runMs, State = "failed") {
  const seen = new Set();
  const deadline = world.now + 4 * runMs + 300_000;
  for (let exits = 0; exits < 4; await world.run(500)) {
    assert.ok(world.now < deadline, "the replica is restarted");
    const [task] = world.running;
    if (exits >= 2) seen.add(reasonsIn(world));
    if (task === undefined || world.now - task.status.runningSince < runMs) continue;
    await world.services.report(task.node, { Tasks: [{ Task: task.id, State, Message: "exited" }] });
    exits++;
  }
  return [...seen];
}

for (const [what, spec, runMs, state] of [
  ["a service that crashes at once", {}, 0],
  ["a service that crashes every 20 s", {}, 20_000],
  ["a service that crashes every 5 minutes", {}, 300_000],
  ["a service that exits with 0 at once", {}, 0, "complete"],
  [
    "a job that keeps failing",
    { Mode: "replicated-job", Restart: { Condition: "on-failure", MaxAttempts: 10 } },
    20_000,
  ],
])
  test(`${what} stays one finding between its attempts, until it recovers`, async () => {
    const world = await worldOf(1);
    await world.put(spec);
    assert.deepEqual(await keepEnding(world, runMs, state), ["service/crash-loop"]);
    const [{ Args }] = statusFindings(world.services.status()[0]);
    assert.equal(world.services.tasks().find(({ name }) => name === Args.task).status.message, "exited");
    await world.run(2 * runMs + 90_000);
    assert.doesNotMatch(reasonsIn(world), /crash-loop|tasks-missing/);
  });

test("a service that exits with 0 every minute is no crash loop", async () => {
  const world = await worldOf(1);
  await world.put({});
  assert.doesNotMatch((await keepEnding(world, 60_000, "complete")).join(), /crash-loop/);
});

test("a new version ends a crash loop", async () => {
  const world = await worldOf(1);
  await world.put({});
  await keepEnding(world, 20_000);
  await world.put({ Container: { Command: { Args: ["fixed"] } } });
  await world.run(3000);
  assert.equal(reasonsIn(world), "");
});

test("a crash loop lasts while the version that should fix it doesn't come up", async () => {
  const world = await worldOf(1);
  await world.put({});
  await keepEnding(world, 20_000);
  const [{ id }] = world.nodes;
  world.statuses.set(id, { state: "ready", code: "ready", reason: "" }); // its agent starts nothing
  await world.put({ Container: { Command: { Args: ["fixed"] } } });
  await world.run(20_000);
  assert.match(reasonsIn(world), /crash-loop/);
});

const socket = { Type: "bind", Source: "/run/weft/discovery/docker.sock", Target: "/var/run/docker.sock" };
const proxy = {
  Name: "traefik",
  Container: { Command: { Image: "traefik:v3", Mounts: [socket] }, NetworkMode: "host" },
};
const site = (Name, Labels) => ({
  Name,
  Container: { Command: { Image: "web" }, NetworkMode: "host", Labels },
});
const rule = (host) => ({ "traefik.http.routers.web.rule": `Host(\`${host}\`)` });

test("lists what a deploy predicts for as long as it is true", async () => {
  const world = await worldOf(1);
  const listed = () =>
    configurationFindings(world.store, world.services.all()).map(({ Reason, Subject, Level, Certainty }) =>
      [Reason, Subject, Level, Certainty].join(" "),
    );
  await world.services.create(
    ServiceSpec.parse(site("web", { ...rule("a"), "traefik.http.routers.web.middlewares": "auth" })),
  );
  await world.services.create(ServiceSpec.parse(proxy));
  assert.deepEqual(listed(), ["service/proxy-unknown-middleware web problem predicted"]);
  await world.services.create(
    ServiceSpec.parse(site("login", { "traefik.http.middlewares.auth.compress": "true" })),
  );
  assert.deepEqual(listed(), []);
});

test("lists a route conflict that predates the check once, for both services", async () => {
  const { store } = await worldOf(1);
  const conflictsOf = (...specs) =>
    routeFindings(
      store,
      specs.map((spec) => ({ spec: ServiceSpec.parse(spec) })),
    ).map(({ Args }) => Args.services);
  assert.deepEqual(conflictsOf(proxy, site("a", rule("a")), site("b", rule("b"))), [["a", "b"]]);
  assert.deepEqual(
    conflictsOf(proxy, site("a", rule("a")), site("b", { "traefik.http.routers.b.rule": "Host(`b`)" })),
    [],
  );
});
