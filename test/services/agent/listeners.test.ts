import assert from "node:assert/strict";
import { test } from "node:test";
import { parseAddress } from "../../../src/core/index.ts";
import { AgentScene, type TaskFields, taskRecord } from "./agent-scene.ts";

const listening = (address: string) => [
  { address: parseAddress(address), port: 80, isIpv6Only: false, isFull: false },
];
const onLoopback = "it listens on 127.0.0.1:80 only";

/** Returns a scene with a task whose port 80 is published, after its start. */
async function starting(fields: TaskFields = {}): Promise<AgentScene> {
  const scene = await AgentScene.create({ ports: [{ protocol: "tcp", hostPort: 8080, port: 80 }] });
  await scene.putTask(taskRecord(fields));
  scene.agent.start();
  await scene.after(0);
  return scene;
}

test("a task takes connections as soon as it listens on its published port", async () => {
  const scene = await starting();
  assert.deepEqual(await scene.after(5000), []);
  scene.listeners = listening("0.0.0.0");
  assert.deepEqual(await scene.after(100_000), ["5100 weight 1", "5100 running"]);
});

test("a task that listens elsewhere says so, runs in the end, and takes its remark back", async () => {
  const scene = await starting();
  scene.listeners = listening("127.0.0.1");
  assert.deepEqual(await scene.after(40_000), [
    `2000 starting: ${onLoopback}`,
    "30000 weight 1",
    `30000 running: ${onLoopback}`,
  ]);
  scene.listeners = listening("::");
  assert.deepEqual(await scene.after(10_000), ["42000 running"]);
  scene.listeners = [];
  assert.deepEqual(await scene.after(60_000), ["102000 running: it listens on no port, so not on 80"]);
});

test("a task that must listen takes no connections until it does", async () => {
  const scene = await starting({ spec: { mustListen: { except: ["80/udp"] } } });
  scene.listeners = listening("127.0.0.1");
  assert.deepEqual(await scene.after(100_000), [
    `2000 starting: ${onLoopback}`,
    `30000 starting, unreachable: ${onLoopback}`,
  ]);
  scene.listeners = listening("0.0.0.0");
  assert.deepEqual(await scene.after(10_000), ["102000 weight 1", "102000 running"]);
});

test("a port that was closed before the update holds a task up only for the usual time", async () => {
  const scene = await starting({ spec: { mustListen: { except: ["80/tcp"] } } });
  assert.deepEqual(await scene.after(40_000), [
    "30000 weight 1",
    "30000 running: it listens on no port, so not on 80",
  ]);
});

test("a task that ends before it listens never counts as running", async () => {
  const scene = await starting();
  const [container = assert.fail()] = scene.containers.values();
  container.hasEndpoints = false;
  assert.deepEqual(await scene.after(1000), []);
  container.exit(3);
  assert.deepEqual(await scene.after(1000), ["1000 failed: exited with code 3"]);
});
