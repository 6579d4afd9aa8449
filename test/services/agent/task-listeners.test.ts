import assert from "node:assert/strict";
import { test } from "node:test";
import type { ServiceSpecInput } from "../../../src/api/index.ts";
import { parseAddress } from "../../../src/core/index.ts";
import { localTasks } from "../../../src/services/agent/local-tasks.ts";
import { AgentFixture, probePort, type TaskFields, taskRecord } from "./agent-fixture.ts";

const listening = (ports: readonly number[], address = "0.0.0.0") =>
  ports.map((port) => ({ address: parseAddress(address), port, isIpv6Only: false, isFull: false }));

const exposing = (...ExposedPorts: string[]): Partial<ServiceSpecInput> => ({
  Container: { Command: { Args: ["serve"] }, Networks: [{ Network: "front" }], ExposedPorts },
});

async function starting(spec: TaskFields["spec"], service: Partial<ServiceSpecInput>): Promise<AgentFixture> {
  const fixture = await AgentFixture.create();
  await fixture.putTask(taskRecord({ spec: spec ?? {} }, service));
  fixture.agent.start();
  await fixture.after(0);
  return fixture;
}

for (const [what, spec, service, listeners, served] of [
  ["an exposed port", {}, exposing("80", "443"), listening([80, 9100]), [80]],
  ["a port in an exposed range", {}, exposing("8000-8010/tcp"), listening([8005]), [8005]],
  ["the port in its proxy labels", { proxyPorts: [3000] }, exposing("80"), listening([80, 3000]), [3000]],
  [
    "any port if its proxy labels name none",
    { proxyPorts: [] },
    exposing(),
    listening([3000, 40_000]),
    [3000],
  ],
  ["no port if it exposes only others", {}, exposing("80", "9100/udp"), listening([9100]), undefined],
  ["no port if it listens on loopback", {}, exposing("80"), listening([80], "127.0.0.1"), undefined],
] as const)
  test(`a task that starts to listen late serves ${what}`, async () => {
    const fixture = await starting(spec, service);
    await fixture.after(3000);
    fixture.listeners = listeners;
    await fixture.after(2000);
    assert.deepEqual(localTasks(fixture.records)[0]?.status.listeners?.served, served);
  });

const connection = (source: string, destination: string, destinationPort: number) => ({
  source: parseAddress(source),
  destination: parseAddress(destination),
  protocol: 6,
  destinationPort,
});
const servedIn = ({ records }: AgentFixture) => localTasks(records)[0]?.status.listeners?.served;

for (const [what, seen, served] of [
  ["a client", connection("10.0.0.9", "10.0.0.5", 3000), [3000]],
  ["its own health check", connection("127.0.0.1", "127.0.0.1", 3000), undefined],
  ["its own health check, by address", connection("10.0.0.5", "10.0.0.5", 3000), undefined],
  ["a connection to that port on another container", connection("10.0.0.5", "10.0.0.9", 3000), undefined],
  ["a trace", { ...connection("10.0.0.9", "10.0.0.5", 3000), sourcePort: probePort }, undefined],
  ["a metrics scraper", connection("10.0.0.9", "10.0.0.5", 9100), undefined],
  ["a debugger", connection("10.0.0.9", "10.0.0.5", 5005), undefined],
  ["a peer on an ephemeral port", connection("10.0.0.9", "10.0.0.5", 40_000), undefined],
] as const)
  test(`a task that exposes no port is a ${served ? "server" : "worker"} after ${what}`, async () => {
    const fixture = await starting({}, exposing());
    fixture.listeners = listening([3000, 5005, 9100, 40_000]);
    await fixture.after(300_000);
    assert.equal(servedIn(fixture), undefined);
    fixture.connections = [seen];
    await fixture.after(9000);
    assert.deepEqual(servedIn(fixture), served);
    fixture.connections = [];
    await fixture.after(300_000);
    assert.deepEqual(servedIn(fixture), served);
  });

test("a port that nobody uses costs at most seven conntrack dumps a minute", async () => {
  const fixture = await starting({}, exposing());
  fixture.listeners = listening([3000]);
  await fixture.after(300_000);
  const before = fixture.conntrackDumps;
  await fixture.after(60_000);
  assert.ok([6, 7].includes(fixture.conntrackDumps - before));
});

test("a task doesn't serve its predecessor's undeclared port until it has clients of its own", async () => {
  const fixture = await starting({ awaitedPorts: [3000] }, exposing());
  fixture.listeners = listening([3000, 3001]);
  await fixture.after(1000);
  assert.equal(servedIn(fixture), undefined);
});

const replacing = { awaitedPorts: [80, 9090], mustListen: true };

for (const [what, exposed, open, readyAt] of [
  ["all of its predecessor's ports", ["80", "9090"], [80, 9090], 1100],
  ["only some of them, after a timeout", ["80", "9090"], [9090], 30_000],
  ["those that it still exposes", ["80"], [80], 1100],
  ["a port that it exposes instead", ["8080"], [8080], 1100],
] as const)
  test(`a new task gets traffic when it listens on ${what}`, async () => {
    const fixture = await starting(replacing, exposing(...exposed));
    assert.deepEqual(await fixture.after(1000), []);
    fixture.listeners = listening(open);
    assert.deepEqual(await fixture.after(60_000), [`${readyAt} weight 1`, `${readyAt} running`]);
  });

for (const [open, readyAt] of [
  [[80], 1100],
  [[5005, 40_000], 30_000],
] as const)
  test(`a server's first task is running ${readyAt < 30_000 ? "once it listens" : "after a timeout"}`, async () => {
    const fixture = await starting({ awaitedPorts: [], proxyPorts: [9999] }, {});
    assert.deepEqual(await fixture.after(1000), []);
    fixture.listeners = listening(open);
    assert.deepEqual(await fixture.after(60_000), [`${readyAt} weight 1`, `${readyAt} running`]);
  });

test("a new task that listens on none of its predecessor's ports fails the update", async () => {
  const fixture = await starting(replacing, exposing("80"));
  fixture.listeners = listening([3000]);
  assert.deepEqual(await fixture.after(100_000), [
    "30000 starting, unreachable: container listens on 3000, not on 80. If it has moved, expose the new port. If it needs more than 30s to start, add a health check",
  ]);
});

test("a health check replaces the wait for the predecessor's ports", async () => {
  const fixture = await starting(replacing, { ...exposing("80"), Health: { Args: ["check"] } });
  await fixture.after(5000);
  assert.equal(localTasks(fixture.records)[0]?.status.state, "running");
});

test("a task on probation gets traffic only if it stays up", async () => {
  for (const crashes of [false, true]) {
    const fixture = await starting({ ...replacing, probationMs: 5000 }, exposing("80"));
    fixture.listeners = listening([80]);
    assert.deepEqual(await fixture.after(3000), []);
    if (crashes) for (const container of fixture.containers.values()) container.exit(1);
    assert.deepEqual(
      await fixture.after(10_000),
      crashes ? ["3000 failed: exited with code 1"] : ["5100 weight 1", "5100 running"],
    );
  }
});
