import assert from "node:assert/strict";
import { readdirSync, readlinkSync } from "node:fs";
import type { Server } from "node:net";
import { suite, test } from "node:test";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import type { Controller, Network, Sandbox } from "../../src/index.ts";
import { closed, serveTcp } from "../network/ports/netns-sockets.ts";
import { namedNetns } from "../support/named-netns.ts";
import type { Agent } from "./agent.ts";
import { KernelWatch } from "./kernel-watch.ts";
import { type TestHost, withHost } from "./test-host.ts";
import { until } from "./until.ts";
import { hostAddresses, joinToHost } from "./uplink.ts";

/** Published host ports are numbered consecutively from here. */
const firstPort = 20_000;
/** The sandbox port that every published port maps to. */
const serverPort = 80;
/** How many sandboxes to watch for kernel changes. Each one costs a socket. */
const watchedSandboxes = 20;
/** The number of concurrent client connections. */
const concurrency = 50;

interface Load {
  readonly sandboxes: number;
  readonly portsEach: number;
}

const nameOf = (index: number) => `box${index}`;

function portsOf(index: number, { portsEach }: Load): readonly number[] {
  return Array.from({ length: portsEach }, (_, i) => firstPort + index * portsEach + i);
}

async function createAll(controller: Controller, network: Network, load: Load): Promise<readonly Sandbox[]> {
  const created: Sandbox[] = [];
  for (let index = 0; index < load.sandboxes; index++) {
    const ports = portsOf(index, load).map((port) => `${port}:${serverPort}`);
    created.push(await controller.createSandbox(nameOf(index), { endpoints: [{ network }], ports }));
  }
  return created;
}

async function deleteAll(controller: Controller): Promise<void> {
  await Promise.all(controller.sandboxes().map((sandbox) => sandbox.delete()));
  await controller.idle();
}

/** Starts an IPv4 and an IPv6 server in each sandbox. Both reply with the sandbox's name. */
async function serveAll(sandboxes: readonly Sandbox[], servers: Server[]): Promise<void> {
  for (const { containerId, key } of sandboxes)
    for (const address of ["0.0.0.0", "::"]) {
      const server = await serveTcp(namedNetns(containerId, key), [address, serverPort], (socket) => {
        socket.on("error", () => {}); // the client reports any failure
        socket.end(containerId);
      });
      servers.push(server);
    }
}

/** A host address and port to connect to, and the sandbox that should respond. */
interface Probe {
  readonly address: string;
  readonly port: number;
  readonly expected: string;
}

/** Picks `fromEach` evenly spaced ports per sandbox, alternating between IPv4 and IPv6. */
function sample(load: Load, fromEach: number): readonly Probe[] {
  const addresses = [hostAddresses.ipv4, hostAddresses.ipv6];
  return Array.from({ length: load.sandboxes }, (_, index) => {
    const ports = portsOf(index, load);
    const step = ports.length / fromEach;
    return Array.from({ length: fromEach }, (_, i) => ({
      address: addresses[(index + i) % 2] ?? "",
      port: ports[Math.floor(i * step + (index % step))] ?? 0,
      expected: nameOf(index),
    }));
  }).flat();
}

async function assertReached(client: Agent, probes: readonly Probe[]): Promise<void> {
  for (let start = 0; start < probes.length; start += concurrency) {
    const batch = probes.slice(start, start + concurrency);
    const replies = await Promise.all(batch.map(({ address, port }) => client.reach(address, "tcp", port)));
    assert.deepEqual(
      replies,
      batch.map(({ expected: name }) => name),
    );
  }
}

/** Returns the elements of all the nftables maps and sets that hold published ports. */
function portElements({ netns }: TestHost): readonly string[] {
  return ["ports4", "ports6", "any4", "any6", "reserved"].flatMap((name) => {
    const kind = name === "reserved" ? "set" : "map";
    const [, elements] =
      /elements = \{([^}]*)\}/.exec(netns.exec("nft", "list", kind, "inet", "weft", name)) ?? [];
    return elements === undefined ? [] : elements.split(",");
  });
}

const descriptors = () => readdirSync("/proc/self/fd").length;

/** Reopens the controller and asserts that no nftables rule changed on the host or in `sandboxes`. */
async function reopen(host: TestHost, sandboxes: readonly Sandbox[]): Promise<Controller> {
  const watches = [host.netns.path, ...sandboxes.map(({ key }) => key)].map((path) => new KernelWatch(path));
  try {
    await host.controller.close();
    const controller = await host.open();
    const changes = watches.flatMap((watch) => watch.changes());
    // Ignore rtnetlink events: a bridge reports port state changes some time after a port is added.
    assert.deepEqual(
      changes.filter((change) => change.includes("nftables")),
      [],
    );
    return controller;
  } finally {
    for (const watch of watches) watch.close();
  }
}

function publishedBy(controller: Controller): readonly string[] {
  return controller
    .sandboxes()
    .flatMap((sandbox) =>
      sandbox.ports().map(({ hostAddress, hostPort }) => `${sandbox.containerId} ${hostAddress} ${hostPort}`),
    )
    .sort();
}

/**
 * Publishes the ports and probes them before and after a restart. Then deletes the sandboxes and checks that
 * no ports remain.
 */
async function runLifecycle(
  host: TestHost,
  client: Agent,
  load: Load,
  probes: readonly Probe[],
): Promise<void> {
  const network = host.controller.network("net");
  const sandboxes = await createAll(host.controller, network, load);
  const servers: Server[] = [];
  let controller: Controller;
  try {
    assert.equal(portElements(host).length, 3 * load.sandboxes * load.portsEach);
    await serveAll(sandboxes, servers);
    await assertReached(client, probes);
    const published = publishedBy(host.controller);
    assert.equal(published.length, 2 * load.sandboxes * load.portsEach);
    controller = await reopen(host, sandboxes.slice(0, watchedSandboxes));
    assert.deepEqual(publishedBy(controller), published);
    await assertReached(client, probes);
    assert.deepEqual(await controller.drift(), []);
  } finally {
    await Promise.all(servers.map(closed));
  }
  await deleteAll(controller);
  assert.deepEqual(portElements(host), []);
  assert.deepEqual(await controller.drift(), []);
}

/** Summarizes this process's open file descriptors by type, for debugging leaks. */
function openFiles(): string {
  const counts = new Map<string, number>();
  for (const fd of readdirSync("/proc/self/fd")) {
    const kind = kindOf(fd);
    counts.set(kind, (counts.get(kind) ?? 0) + 1);
  }
  return [...counts].map(([kind, count]) => `${kind} ${count}`).join(", ");
}

function kindOf(fd: string): string {
  try {
    return readlinkSync(`/proc/self/fd/${fd}`).replace(/:.*|[0-9]+/g, "");
  } catch {
    return "gone"; // the fd used for the listing
  }
}

/** Idle sockets that the controller keeps pooled for kernel operations (three pairs). Not a leak. */
const pooledSockets = 6;

/** Runs the load after a small warm-up, so the controller's long-lived sockets don't count as leaks. */
async function runLoad(host: TestHost, load: Load, probes: readonly Probe[]): Promise<void> {
  await joinToHost(host);
  const ipam = { subnets: [{ subnet: "10.1.0.0/16" }] };
  await host.controller.createNetwork("bridge", "net", { ipv6: true, ipam });
  const client = await host.agent(host.outside);
  const small = { sandboxes: 3, portsEach: 1 };
  await runLifecycle(host, client, small, sample(small, 1));
  const before = descriptors();
  await runLifecycle(host, client, load, probes);
  await until(
    "the file descriptors are released",
    () => descriptors() <= before + pooledSockets,
    () => `${descriptors() - before} more, now ${openFiles()}`,
  );
}

setFlagsFromString("--expose-gc");
const collectGarbage: () => void = runInNewContext("gc");

/** The number of create/delete rounds, and the allowed heap growth in bytes per published port. */
const [rounds, maxBytesPerPort] = [8, 256];

/** Returns the open file descriptor count and the heap size after garbage collection. */
function inUse() {
  for (let i = 0; i < 3; i++) collectGarbage();
  return { descriptors: descriptors(), heap: process.memoryUsage().heapUsed };
}

suite("many published ports", () => {
  test("1,000 ports on one sandbox are all reachable, survive a restart, and are cleaned up", () =>
    withHost((host) => {
      const load = { sandboxes: 1, portsEach: 1000 };
      return runLoad(host, load, sample(load, 1000));
    }));

  // The benchmark covers 500 sandboxes: npm run bench -- --only port-scale.
  test("5,000 ports across 100 sandboxes are reachable, survive a restart, and are cleaned up", () =>
    withHost((host) => {
      const load = { sandboxes: 100, portsEach: 50 };
      return runLoad(host, load, sample(load, 5));
    }));

  test("repeatedly publishing and removing ports leaks no memory or file descriptors", () =>
    withHost(async (host) => {
      const { controller } = host;
      const network = await controller.createNetwork("bridge", "net", { ipv6: true });
      const load = { sandboxes: 10, portsEach: 100 };
      let first: ReturnType<typeof inUse> | undefined;
      for (let round = 0; round < rounds; round++) {
        await createAll(controller, network, load);
        await deleteAll(controller);
        // Take the baseline after one-time allocations, such as compiled code and host sockets.
        if (round === 1) first = inUse();
      }
      assert.ok(first);
      const last = inUse();
      assert.ok(last.descriptors <= first.descriptors + pooledSockets, `${last.descriptors} descriptors`);
      const perPort = (last.heap - first.heap) / ((rounds - 2) * load.sandboxes * load.portsEach);
      assert.ok(perPort < maxBytesPerPort, `leaked ${perPort.toFixed(0)} bytes per port`);
    }));
});
