import assert from "node:assert/strict";
import { test } from "node:test";
import type { ServiceSpecInput } from "../../../src/api/index.ts";
import { digestOf } from "../../../src/services/model/records.ts";
import { type ServiceWorld, worldOf } from "./service-world.ts";

const listenError = "it listens on 3000, not on 80";
const version = (name: string) => ({ Container: { Command: { Args: [name] } } });
const statusOf = ({ services }: ServiceWorld) => services.status(services.all())[0] ?? assert.fail();
const commandsOf = ({ running }: ServiceWorld) =>
  running.map(({ container }) => container.Command.Args[0]).sort();

/** Returns a cluster running two tasks. A command that starts with "deaf" never opens its port. */
async function serving(first: string, Update: ServiceSpecInput["Update"] = {}): Promise<ServiceWorld> {
  const world = await worldOf(1);
  world.listenFault = ({ container }) => (container.Command.Args[0]?.startsWith("deaf") ? listenError : "");
  await world.put({ ...version(first), Replicas: 2, Ports: [{ Published: 8080, Target: 80 }], Update });
  await world.run(2000);
  return world;
}

for (const [Update, state, commands] of [
  [{ Order: "start-first" }, "paused", ["good", "good"]],
  [{ Order: "stop-first" }, "paused", ["good"]],
  [{ FailureAction: "rollback" }, "rolled-back", ["good", "good"]],
] as const)
  test(`an update with ${JSON.stringify(Update)} is ${state} if the new task never opens its port`, async () => {
    const world = await serving("good", Update);
    await world.put(version("deaf"));
    await world.run(60_000);
    const { update } = statusOf(world);
    assert.deepEqual([update?.state, commandsOf(world)], [state, commands]);
    assert.match(update?.message ?? "", new RegExp(`^task \\S+ failed: ${listenError}$`));
    if (state === "paused" && Update.Order === "stop-first")
      assert.match(
        statusOf(world)
          .problems.map(({ message }) => message)
          .join(),
        /is not running: it listens on 3000/,
      );
    await world.put(version("mended"));
    await world.run(60_000);
    assert.deepEqual([statusOf(world).update?.state, commandsOf(world)], ["completed", ["mended", "mended"]]);
  });

test("allows updating a service that has never listened on its published port", async () => {
  const world = await serving("deaf");
  assert.match(
    statusOf(world)
      .closedPorts.map(({ Message }) => Message)
      .join(),
    new RegExp(`^cannot reach 2 tasks of \\w+ on a published port: ${listenError}$`),
  );
  await world.put(version("deaf2"));
  await world.run(60_000);
  assert.deepEqual([statusOf(world).update?.state, commandsOf(world)], ["completed", ["deaf2", "deaf2"]]);
});

test("a task restarted after a crash counts as running even if its port is closed", async () => {
  const world = await serving("good");
  await world.put(version("better"));
  await world.run(60_000);
  world.listenFault = () => listenError;
  await world.fail(world.running[0] ?? assert.fail());
  await world.run(20_000);
  assert.equal(world.running.length, 2);
});

test("limits how many times a running task's status message can change", async () => {
  const world = await serving("good");
  const {
    id,
    node = assert.fail(),
    status: { changed },
  } = world.running[0] ?? assert.fail();
  const report = async (Message: string) => {
    await world.services.report(node, { Tasks: [{ Task: id, State: "running", Message }] });
    return world.running.find((task) => task.id === id) ?? assert.fail();
  };
  for (let count = 1; count < 30; count++) await report(`remark ${count}`);
  const last = await report("one more");
  assert.deepEqual([last.status.message, last.status.changed], ["remark 20", changed]);
  assert.equal((await report("")).status.message, "");
});

/** Reports the result of a check on TCP `port` for each running task, as its node would. */
async function reportPorts(world: ServiceWorld, port: number, closed: string[] = []): Promise<void> {
  const Listeners = { checked: digestOf([{ protocol: "tcp", port }]), closed };
  for (const { id, node = assert.fail() } of world.running)
    await world.services.report(node, {
      Tasks: [{ Task: id, State: "running", Message: closed.join(), Listeners }],
    });
}

test("pauses an update if the new version no longer listens on a published port", async () => {
  const world = await serving("good");
  await reportPorts(world, 80, ["443/udp"]);
  await world.put(version("deaf"));
  await world.run(60_000);
  assert.equal(statusOf(world).update?.state, "paused");
});

test("changing a service's target port completes only after nodes have checked for a listener", async () => {
  const world = await serving("good");
  await reportPorts(world, 80);
  assert.equal(statusOf(world).isSettled, true);
  await world.put({ Ports: [{ Published: 8080, Target: 3000 }] });
  assert.equal(statusOf(world).isSettled, false);
  await reportPorts(world, 3000);
  assert.equal(statusOf(world).isSettled, true);
});

test("a service is unreachable only if no task listens on any published port", async () => {
  const world = await serving("deaf");
  const unreachable = () => statusOf(world).closedPorts.map(({ IsUnreachable }) => IsUnreachable);
  assert.deepEqual(unreachable(), [true]);
  const { Ports } = statusOf(world).spec;
  await world.put({ Ports: [...Ports, { Published: 3000, Target: 3000 }] });
  assert.deepEqual(unreachable(), [undefined]);

  await world.put({ Ports });
  world.listenFault = () => "";
  await world.put({ Replicas: 3 });
  await world.run(2000);
  assert.deepEqual(unreachable(), [undefined]);
});

test("a service without any listener is not unreachable, since it may be slow to start", async () => {
  const world = await worldOf(1);
  const checked = digestOf([{ protocol: "tcp", port: 80 }]);
  world.details = { Message: "is not listening", Listeners: { checked, closed: ["80/tcp"], isSilent: true } };
  await world.put({ Ports: [{ Published: 8080, Target: 80 }] });
  await world.run(2000);
  assert.deepEqual(
    statusOf(world).closedPorts.map(({ Code, IsUnreachable }) => [Code, IsUnreachable]),
    [["no-tcp-listener", undefined]],
  );
});
