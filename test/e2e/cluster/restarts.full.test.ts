// Tests how a cluster handles daemon restarts, hung daemons and network partitions.
import assert from "node:assert/strict";
import { needsKernel } from "../../support/needs-kernel.ts";
import { until } from "../until.ts";
import { type ClusterFixture, clusterTests, type TestNode } from "./test-cluster.ts";
import { runningTasks, settled, startLoad, untilReached, webServer } from "./test-services.ts";

needsKernel("vxlan", "nftables bridge");

const clusterTest = clusterTests();
const idsOf = (tasks: readonly { readonly Id: string }[]) => tasks.map(({ Id }) => Id).sort();

/** Creates `web` with one task per node and waits until they are reachable through every node. */
async function threeTasks({ nodes, outside }: ClusterFixture) {
  const [one] = nodes;
  await one.ok("network", "create", "-d", "overlay", "app");
  await one.ok(
    "service",
    "create",
    "--name",
    "web",
    "--network",
    "app",
    "--replicas",
    "3",
    "-p",
    "8080:80",
    ...webServer,
  );
  const tasks = await runningTasks(one, "web");
  const urls = nodes.map(({ ipv4 }) => `http://${ipv4}:8080/`);
  await untilReached(outside, urls, tasks);
  return { tasks, urls };
}

function untilStatus(manager: TestNode, { name }: TestNode, status: string): Promise<unknown> {
  return until(`${name} is ${status}`, async () => (await manager.client.node(name)).Status === status);
}

clusterTest("stopping a worker's daemon loses no tasks, DNS names or requests", async (fixture) => {
  const { lab, nodes, outside } = fixture;
  const [one, two, three] = nodes;
  const { tasks, urls } = await threeTasks(fixture);
  await one.ok("network", "create", "-d", "overlay", "side");
  const box = await two.run("box", "--network", "side");
  await box.agent;
  await (await three.run("early", "--network", "side")).remove(); // prefetch addresses on node3
  const client = await three.run("client", "--network", "app");
  const [vip] = (await (await client.agent).name("web")).data;
  await lab.ok("exec", two.name, "weft", "down");
  // 1000 requests take 20 s, more than twice the heartbeat timeout.
  const loads = [
    startLoad(outside, urls, { count: 1000, perSecond: 50 }),
    startLoad(client, [`http://${vip}/`], { count: 1000, perSecond: 50 }),
  ];
  assert.match(await one.ok("node", "ls"), /node2 +away .* daemon was stopped/);
  assert.match(await one.ok("service", "ps", "web"), /running .* node node2 is away/);
  for (const load of loads) assert.deepEqual((await load.result()).failures, []);
  const young = await one.run("young", "--network", "app");
  assert.deepEqual((await startLoad(young, [`http://${vip}/`], { count: 30 }).result()).failures, []);
  assert.equal((await (await client.agent).name("tasks.web")).data.length, 3);
  const late = await (await three.run("late", "--network", "side")).agent;
  assert.deepEqual((await late.name("box")).data, [box.address("ipv4")]);
  assert.equal(await late.unreached(box.address("ipv4")), undefined);

  const load = startLoad(outside, urls, { perSecond: 50 });
  await lab.ok("start", two.name);
  await untilStatus(one, two, "ready");
  assert.deepEqual(idsOf(await settled(one, "web")), idsOf(tasks));
  await untilReached(young, [`http://${vip}/`], tasks);
  assert.deepEqual((await load.stop()).failures, []);
});

clusterTest("keeps tasks in place when a daemon hangs or the manager is partitioned", async (fixture) => {
  const { lab, nodes } = fixture;
  const [one, two, three] = nodes;
  const { tasks } = await threeTasks(fixture);
  const signal = (name: string) => lab.ok("exec", two.name, "sh", "-c", `kill -${name} ${pid}`);
  const { Pid: pid } = await two.client.info();
  await signal("STOP");
  await untilStatus(one, two, "disconnected").finally(() => signal("CONT"));
  await untilStatus(one, two, "ready");

  for (const { name } of [two, three]) await lab.ok("cut", one.name, name);
  for (const node of [two, three]) await untilStatus(one, node, "disconnected");
  assert.match(await one.ok("node", "ls"), /may itself be isolated/);
  await lab.ok("heal");
  for (const node of [two, three]) await untilStatus(one, node, "ready");
  assert.deepEqual(idsOf(await one.client.tasks("web")), idsOf(tasks));
});

clusterTest(
  "reschedules tasks on host shutdown without waiting for the heartbeat timeout",
  async (fixture) => {
    const { lab, nodes } = fixture;
    const [one, two] = nodes;
    await threeTasks(fixture);
    await one.ok("cluster", "update", "--heartbeat-timeout", "1h");
    await lab.ok("exec", two.name, "weft", "down", "--shutdown");
    await settled(one, "web", (all) => all.every(({ Node }) => Node !== two.name));
    assert.match(await one.ok("node", "ls"), /node2 +down .* host was shut down/);
    await one.ok("cluster", "update", "--heartbeat-timeout", "8s");
    await lab.ok("start", two.name);
    await until("node2 stops its old task", async () => (await two.ok("ps", "-q")) === "");
  },
);

clusterTest(
  "a node that cannot reach the manager gets no new tasks, and its status explains why",
  async (fixture) => {
    const [one, two] = fixture.nodes;
    const { tasks } = await threeTasks(fixture);
    await two.exec(
      "nft",
      "table inet test { chain out { type filter hook output priority 0; tcp dport 2377 drop; }; }",
    );
    try {
      await one.ok("service", "scale", "-d", "web=6");
      await until("the other nodes run the new tasks", async () =>
        (await one.ok("service", "ls")).includes("5/6 (1 unknown)"),
      );
      const now = await one.client.clusterTasks({ filters: { "desired-state": ["running"] } });
      assert.deepEqual(
        idsOf(now.filter(({ Node }) => Node === two.name)),
        idsOf(tasks.filter(({ Node }) => Node === two.name)),
      );
      const reason =
        /node2 .*disconnected.* daemon is running, but its heartbeats are not reaching any manager/;
      for (const command of [["node", "ls"], ["service", "ps", "web"], ["doctor"]])
        assert.match((await one.weft(...command)).stdout, reason);
    } finally {
      await two.exec("nft", "delete table inet test");
    }
    await untilStatus(one, two, "ready");
  },
);

clusterTest(
  "network rm requires --force if a node that uses the network is down",
  async ({ lab, nodes: [one, two, three] }) => {
    await one.ok("network", "create", "-d", "overlay", "app");
    await two.run("old", "--network", "app");
    await lab.ok("kill", two.name);
    await untilStatus(one, two, "down");
    assert.match(await one.fails("network", "rm", "app"), /may be in use on node2 \(unreachable\)/);
    await one.ok("network", "rm", "--force", "app");
    const id = await one.ok("network", "create", "-d", "overlay", "app");
    await lab.ok("start", two.name);
    await until("node2 has the new network", async () =>
      (await two.client.networks()).some(({ Id }) => Id === id),
    );
    const [far, near] = [
      await three.run("far", "--network", "app"),
      await two.run("near", "--network", "app"),
    ];
    assert.deepEqual((await (await near.agent).name("far")).data, [far.address("ipv4")]);
  },
);
