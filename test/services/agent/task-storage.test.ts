import assert from "node:assert/strict";
import { test } from "node:test";
import { fabricTable, settingsKey } from "../../../src/cluster/index.ts";
import { isOnNetworkFileSystem, programOf, WriterGuard } from "../../../src/containers/index.ts";
import { newId, stackLabel, systemRandom, taskLabel } from "../../../src/core/index.ts";
import type { StoredVolume, TaskExecutor } from "../../../src/services/agent/executor.ts";
import { prepareMounts, prepareStorage, startExclusively } from "../../../src/services/agent/task-storage.ts";
import { ServiceFixture } from "../../cluster/simulation/service-fixture.ts";
import { nfs, specWith, volume } from "../manager/stateful-world.ts";
import { AgentFixture, taskRecord } from "./agent-fixture.ts";

const taskWith = (...mounts: object[]) => taskRecord({}, specWith("web", mounts));
const bind = (Source: string, more = {}) => ({ Type: "bind", Source, Target: "/data", ...more });
const disposable = { Labels: { "weft.disposable": "true" } };

function executorWith(...volumes: Partial<StoredVolume>[]): TaskExecutor {
  const plain = {
    Name: "data",
    Labels: {},
    Options: {},
    Engine: "weft",
    Driver: "local",
    Mountpoint: "",
  } as const;
  const unused = () => assert.fail();
  return {
    tasks: unused,
    find: unused,
    pull: unused,
    imageConfig: unused,
    unusedImages: unused,
    start: unused,
    startAttached: unused,
    usersOf: async () => [],
    prepareVolume: async () => {},
    volumes: async () => volumes.map((fields) => ({ ...plain, ...fields })),
  };
}

test("classifies each mount as a host directory, local volume, network volume or disposable storage", async () => {
  for (const [mount, existing, kind] of [
    [bind("/etc"), [], "directory"],
    [bind("/etc", { ReadOnly: true }), [], "disposable"],
    [bind("/etc/passwd"), [], "disposable"],
    [bind("/not/there", { CreateSource: true }), [], "directory"],
    [volume(), [], "local"],
    [nfs, [], "network"],
    [volume(), [{ Options: { type: "cifs" } }], "network"],
    [volume(), [{ Driver: "rclone" }], "network"],
    [volume(), [disposable], "disposable"],
    [volume("data", { Volume: {} }), [disposable], "local"],
    [volume("data", { Volume: disposable }), [{}], "disposable"],
  ] as const)
    assert.deepEqual(
      await prepareMounts(taskWith(mount), executorWith(...existing), "n"),
      [kind],
      JSON.stringify([mount, existing]),
    );
  await assert.rejects(
    prepareMounts(taskWith(bind("/not/there")), executorWith(), "n"),
    /path does not exist: .not.there/,
  );
});

test("does not start a prepared task until the manager gives permission", async () => {
  const fixture = await AgentFixture.create();
  const task = taskRecord({ spec: { isHeld: true } });
  await fixture.putTask(task);
  fixture.agent.start();
  assert.match((await fixture.after(60_000)).join(), /^(0 preparing,)?0 ready$/);
  await fixture.putTask(task, { spec: { isHeld: undefined }, status: { state: "ready" } });
  assert.match((await fixture.after(0)).join(), /^60000 start,.*running$/);
});

test("a slow stateful task leaves the other containers time to stop at host shutdown", async () => {
  const fixture = await AgentFixture.create();
  const task = taskRecord({ status: { state: "running", storage: ["local"] } });
  await fixture.putTask(task);
  fixture.addContainer(task.id).ignoresStop = true;
  fixture.agent.start();
  await fixture.after(0);
  const stopWriters = fixture.agent.stopWriters().then(() => "done");
  const after = async (ms: number) => {
    await fixture.after(ms);
    return Promise.race([stopWriters, "waiting"]);
  };
  assert.deepEqual([await after(40_000), await after(10_000)], ["waiting", "done"]);
});

test("does not start a writer that a restored backup caught just before its start", async () => {
  const fixture = await AgentFixture.create();
  const fabric = { ...(await ServiceFixture.create(1)).host(1).node.records.fabric, restored: 1 };
  await fixture.put(fabricTable, settingsKey, fabric);
  await fixture.putTask(taskRecord({ status: { state: "ready", storage: ["local"] } }));
  fixture.agent.start();
  assert.deepEqual(await fixture.after(0), ["0 shutdown"]);
});

test("recognizes a host directory on a network file system, and requires it on the replica's next node", async () => {
  const prepare = (type: string, sharedDirectories?: string[]) => {
    const task = taskRecord({ spec: { sharedDirectories } }, specWith("db", [bind("/etc")]));
    return prepareMounts(task, executorWith(), "n", (path) => isOnNetworkFileSystem(path, async () => type));
  };
  assert.deepEqual(await prepare("nfs4", ["/etc"]), ["network"]);
  assert.deepEqual(await prepare("fuse.mergerfs"), ["directory"]);
  await assert.rejects(prepare("ext4", ["/etc"]), /directory .etc is on the local disk of n/);
});

const otherService = { service: newId(systemRandom) };
const [inApp, inShop] = ["app", "shop"].map((stack) => ({ [stackLabel]: stack }));
const copies = {
  "another replica": ["starts", { other: { slot: 2 } }],
  "a task of its own slot": ["is rejected", {}],
  "another service of its stack": ["starts", { other: otherService }],
  "a service of its stack that is being stopped": [
    "waits",
    { other: { ...otherService, spec: { desiredState: "shutdown" } } },
  ],
  "a service of another stack": ["is rejected", { other: otherService, labels: [inApp, inShop] }],
  "another service, if neither has a stack": ["is rejected", { other: otherService, labels: [{}, {}] }],
  "a one-off of its stack": ["is rejected", { other: { ...otherService, spec: { isOneOff: true } } }],
  "a service of its stack, as a one-off": [
    "is rejected",
    { own: { spec: { isOneOff: true } }, other: otherService },
  ],
  "a task of its own slot in a directory": ["is rejected", { mount: bind("/etc") }],
  "a task of its own slot in a directory that is not storage": [
    "starts",
    { mount: bind("/etc"), own: { spec: { failover: "auto" } } },
  ],
} as const;
for (const [what, [outcome, { own, other, labels = [inApp, inApp], mount = volume() }]] of Object.entries(
  copies,
))
  test(`a copy ${outcome} next to ${what}`, async () => {
    const fixture = await AgentFixture.create();
    const Command = { Args: ["serve"], Mounts: [mount] };
    const [task, first] = [own, other].map((fields, at) =>
      taskRecord(fields, { Container: { Command, Labels: labels[at] } }),
    );
    for (const one of [task, first]) await fixture.putTask(one);
    const running = {
      name: "first",
      program: programOf(first.container.Command),
      labels: { [taskLabel]: first.id },
      locations: ["data", "/etc"],
    };
    const writers = new WriterGuard([async () => [running]], fixture.clock);
    const context = { node: fixture, executor: executorWith({}), writers, clock: fixture.clock };
    let result = "waits";
    const start = async () => {
      result = "starts";
    };
    const storage = await prepareStorage(context, task);
    const settled = startExclusively(context, task, storage, start, new AbortController().signal).catch(
      ({ code }) => {
        result = code === "VOLUME_IN_USE" ? "is rejected" : code;
      },
    );
    await (outcome === "waits" ? fixture.after(10_000) : settled);
    assert.equal(result, outcome);
  });
