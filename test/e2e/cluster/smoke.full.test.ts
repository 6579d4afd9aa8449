// Checks that the main features work on this kernel. To run it on Debian's kernels:
//
//     npm run test:vm -- --debian 11,12,13 cluster/smoke
//
// It must stay cheap enough for an emulated CPU, so it uses the API instead of the CLI and starts only two
// containers. It needs only runc, conmon and a static busybox.

import assert from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import { release } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import type { Task } from "../../../src/api/index.ts";
import { TestLab } from "../../cli/lab/test-lab.ts";
import { makeBusyboxRoot } from "../../containers/runtime/busybox-root.ts";
import { type KernelNeed, unmetNeeds } from "../../support/kernel-needs.ts";
import { needsKernel } from "../../support/needs-kernel.ts";
import { until } from "../until.ts";
import { LabNetns, outsideAddresses, type TestContainer, TestNode } from "./test-cluster.ts";
import { httpGet, runningTasks } from "./test-services.ts";

needsKernel("vxlan", "nftables bridge");

interface Scenario {
  readonly manager: TestNode;
  readonly worker: TestNode;
  /** The task on the manager, which also acts as the client inside the overlay network. */
  readonly local: TestContainer;
  /** The task on the worker. */
  readonly remote: TestContainer;
  readonly vips: readonly string[];
  readonly outside: LabNetns;
}

const families = ["ipv4", "ipv6"] as const;
/** Tasks listen on `web` and `admin`. The mesh publishes `web`, and the policy blocks `admin`. */
const ports = { web: 80, admin: 81, published: 8080 } as const;
/** Faster polling would use most of an emulated CPU. */
const pollMs = 500;
const whoami = '#!/bin/sh\nprintf "Content-Type: text/plain\\r\\n\\r\\n%s %s" "$TASK" "$REMOTE_ADDR"\n';

test(`a two-node cluster works on Linux ${release()}`, async (t) => {
  const lab = new TestLab();
  try {
    await lab.ok("up", "--nodes", "2");
    const scenario = await deploy(lab);
    await t.test("the overlay network connects tasks on different nodes", () => checkOverlay(scenario));
    await t.test("DNS resolves a service to its VIPs and tasks", () => checkDns(scenario));
    await t.test("the VIP balances across both nodes", () => checkVips(scenario));
    await t.test("the routing mesh reaches both tasks through both nodes", (t) => checkMesh(scenario, t));
    await t.test("trace follows a connection to the other node", () => checkTrace(scenario));
    if (kernelHas("br_netfilter")) await t.test("a policy is enforced", () => checkPolicy(scenario));
    else await t.test("a policy is refused without br_netfilter", () => checkPolicyRefused(scenario));
    await t.test("neither node has drift", () => checkDrift(scenario));
  } finally {
    await lab.remove();
  }
});

async function deploy(lab: TestLab): Promise<Scenario> {
  const [manager, worker] = lab.nodes.map((node) => new TestNode(lab, node));
  assert.ok(manager !== undefined && worker !== undefined);
  for (const { name } of lab.nodes) {
    const scripts = join(makeBusyboxRoot(join(lab.dir, "nodes", name)), "cgi-bin");
    mkdirSync(scripts);
    writeFileSync(join(scripts, "whoami"), whoami, { mode: 0o755 });
  }
  await manager.client.createNetwork({ Name: "app", Driver: "overlay", EnableIPv6: true });
  await manager.client.createService({
    Name: "web",
    Mode: "global",
    Ports: [{ Published: ports.published, Target: ports.web }],
    Container: {
      Networks: [{ Network: "app" }],
      StopTimeout: 0,
      Command: {
        Rootfs: "/var/lib/rootfs",
        Env: ["TASK={{.Task.Name}}"],
        Args: ["sh", "-c", `httpd -p ${ports.admin} && exec httpd -f -p ${ports.web}`],
      },
    },
  });
  let tasks: readonly Task[] = [];
  const bothRun = async () => {
    await delay(pollMs);
    tasks = await runningTasks(manager, "web");
    return tasks.length === 2;
  };
  await until("both tasks are running", bothRun, () => manager.logTail() + worker.logTail());
  const taskOn = (node: TestNode) => node.container(tasks.find(({ Node }) => Node === node.name)?.Name ?? "");
  const vips = (await manager.client.service("web")).VirtualIPs.app ?? [];
  assert.equal(vips.length, families.length);
  const outside = new LabNetns(join(lab.dir, "run/netns/switch"));
  return { manager, worker, local: await taskOn(manager), remote: await taskOn(worker), vips, outside };
}

async function checkOverlay({ local, remote }: Scenario): Promise<void> {
  for (const family of families)
    for (const port of [ports.web, ports.admin]) {
      const clients = await reachAll(local, remote.address(family, "app"), port, [remote]);
      assert.equal(clients.get(remote.name), local.address(family, "app"));
    }
}

async function checkDns({ manager, local, remote, vips }: Scenario): Promise<void> {
  const client = await manager.run("client", "--network", "app"); // a task resolves its own service to itself
  const tasks = [local, remote].flatMap((task) => families.map((family) => task.address(family, "app")));
  for (const [name, addresses] of Object.entries({ web: vips, "tasks.web": tasks })) {
    let answer = "";
    const resolves = async () => {
      answer = await client.exec("busybox", "nslookup", `${name}.`, "127.0.0.11").catch(String);
      return addresses.every((address) => answer.split(/\s/).includes(address));
    };
    await until(`${name} resolves to ${addresses.join(", ")}`, resolves, () => answer);
  }
  await manager.remove([client]);
}

async function checkVips({ local, remote, vips }: Scenario): Promise<void> {
  for (const vip of vips) await reachAll(local, vip, ports.web, [local, remote]);
}

async function checkMesh(
  { manager, worker, local, remote, outside }: Scenario,
  t: TestContext,
): Promise<void> {
  const hasEgress = kernelHas("nftables egress");
  t.diagnostic(hasEgress ? "expecting the client's address" : "no egress hook: expecting source NAT");
  for (const node of [manager, worker])
    for (const family of families) {
      const clients = await reachAll(outside, node[family], ports.published, [local, remote]);
      for (const task of [local, remote]) {
        const client = clients.get(task.name);
        // Only requests that cross to another node need source NAT.
        const isPreserved = hasEgress || task.node === node;
        assert.equal(
          client === outsideAddresses[family],
          isPreserved,
          `${task.name} saw ${client} via ${node.name}`,
        );
      }
    }
}

async function checkTrace(scenario: Scenario): Promise<void> {
  const { Reachable, Verdict, Hops } = await traceAdminPort(scenario);
  assert.ok(Reachable, Verdict);
  const tunnelEnds = new Set(Hops.filter(({ Step }) => Step === "tunnel").map(({ Node }) => Node));
  assert.deepEqual(tunnelEnds, new Set([scenario.manager.name, scenario.worker.name]), JSON.stringify(Hops));
}

async function checkPolicy(scenario: Scenario): Promise<void> {
  const { manager, local, remote, outside } = scenario;
  assert.deepEqual((await applyPolicy(manager)).UnreachableNodes, []);
  const addresses = families.map((family) => remote.address(family, "app"));
  for (const address of addresses) await reachAll(local, address, ports.web, [remote]);
  await reachAll(outside, manager.ipv4, ports.published, [local, remote]);
  const denied = await Promise.all(addresses.map((address) => request(local, address, ports.admin)));
  assert.deepEqual(denied, [undefined, undefined]);
  const { Cause, Verdict } = await traceAdminPort(scenario);
  assert.equal(Cause, "policy", Verdict);
}

async function checkPolicyRefused({ manager }: Scenario): Promise<void> {
  await assert.rejects(applyPolicy(manager), { code: "POLICY_REJECTED", message: /br_netfilter/ });
  const findings = await manager.client.doctor();
  assert.ok(findings.some(({ Advice }) => Advice.includes("modprobe br_netfilter")));
}

async function checkDrift({ manager, worker }: Scenario): Promise<void> {
  for (const node of [manager, worker]) assert.deepEqual(await node.client.drift(), []);
}

function kernelHas(feature: KernelNeed): boolean {
  return unmetNeeds([feature]).length === 0;
}

function applyPolicy({ client }: TestNode) {
  return client.applyPolicies({
    Policies: [
      { name: "web", network: "app", select: { service: "web" }, ingress: [{ ports: [ports.web] }] },
    ],
  });
}

function traceAdminPort({ manager, local, remote }: Scenario) {
  return manager.client.trace({ From: local.name, To: remote.address("ipv4", "app"), Port: ports.admin });
}

/**
 * Waits until every task has responded at an address, then checks that no further request is lost. Returns
 * the client address that each task saw, by task name.
 */
async function reachAll(
  from: LabNetns,
  address: string,
  port: number,
  tasks: readonly TestContainer[],
): Promise<ReadonlyMap<string, string>> {
  const clients = new Map<string, string>();
  const allResponded = async () => {
    const response = await request(from, address, port);
    if (response !== undefined) clients.set(response.task, response.client);
    return tasks.every(({ name }) => clients.has(name));
  };
  await until(`${address} port ${port} reaches all tasks`, allResponded, () => JSON.stringify([...clients]));
  for (let sent = 0; sent < 2 * tasks.length; sent++)
    assert.ok(await request(from, address, port), `lost a request to ${address} port ${port}`);
  return clients;
}

/** Returns the task that responded and the client address that it saw, or undefined on failure. */
async function request(from: LabNetns, address: string, port: number) {
  const host = address.includes(":") ? `[${address}]` : address;
  const body = await httpGet(from, `http://${host}:${port}/cgi-bin/whoami`);
  const [, task, client] = /^(\S+) \[(?:::ffff:)?(.+)\]$/.exec(body) ?? [];
  return task === undefined || client === undefined ? undefined : { task, client };
}
