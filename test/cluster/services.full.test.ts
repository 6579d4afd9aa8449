import assert from "node:assert/strict";
import type { Task } from "../../src/api/index.ts";
import { until } from "../e2e/until.ts";
import { needsKernel } from "../needs-kernel.ts";
import { clusterTests, type TestNode } from "./test-cluster.ts";

needsKernel("vxlan", "nftables bridge");

const clusterTest = clusterTests();
const serve = ["--rootfs", "/var/lib/rootfs", "--network", "app", "httpd", "-f", "-h", "/etc"];

/** Waits until a service has this many running tasks and nothing left to do, and returns the tasks. */
async function settled({ client }: TestNode, service: string, count: number): Promise<readonly Task[]> {
  let running: readonly Task[] = [];
  await until(
    `${service} has ${count} tasks`,
    async () => {
      const tasks = await client.tasks(service);
      running = tasks.filter(({ State }) => State === "running");
      return running.length === count && running.every(({ Wanted }) => Wanted === "running");
    },
    () => running.map(({ Name, Wanted }) => `${Name} ${Wanted}`).join(),
  );
  return running;
}

/** Removes a service, and waits until its containers are gone. */
async function remove(nodes: readonly TestNode[], service: string): Promise<void> {
  await nodes[0]?.ok("service", "rm", service);
  for (const node of nodes)
    await until(`${node.name} has no task`, async () => (await node.ok("ps", "-aq")) === "");
}

const hostsOf = (tasks: readonly Task[]) => new Set(tasks.map(({ Node }) => Node));

clusterTest("a service keeps its tasks running, and others find them by name", async ({ lab, nodes }) => {
  const [one, two, three] = nodes;
  await one.ok("network", "create", "-d", "overlay", "app");
  await one.ok("service", "create", "--name", "web", "--replicas", "3", "--restart-delay", "0.1s", ...serve);
  const tasks = await settled(one, "web", 3);
  assert.equal(hostsOf(tasks).size, 3);
  const client = await two.run("client", "--network", "app");
  const answers = async (name: string) =>
    (await two.ok("exec", client.name, "nslookup", name)).match(/^Address: 10\..*$/gm)?.length ?? 0;
  for (const name of ["web", "tasks.web"])
    await until(`${name} has three addresses`, async () => (await answers(name)) === 3);
  assert.match(await two.ok("exec", client.name, "wget", "-qO-", "http://web/passwd"), /^root:/);

  const [dead] = tasks;
  assert.ok(dead !== undefined);
  await nodes.find(({ name }) => name === dead.Node)?.ok("kill", dead.Name);
  await until("the task has a successor", async () =>
    (await settled(one, "web", 3)).every(({ Id }) => Id !== dead.Id),
  );
  await until("its name has too", async () => (await answers("web")) === 3);
  const ended = (await one.client.tasks("web")).find(({ Id }) => Id === dead.Id);
  assert.match(ended?.Message ?? "", /status 137/);

  // The nodes' tasks go on while no daemon runs, and the daemons know them afterwards.
  const before = (await settled(one, "web", 3)).map(({ Id }) => Id);
  for (const { name } of [one, three]) await lab.ok("kill", name);
  for (const { name } of [one, three]) await lab.ok("start", name);
  assert.deepEqual(
    (await settled(one, "web", 3)).map(({ Id }) => Id),
    before,
  );
  await remove([one, three], "web");
});

clusterTest("tasks leave a drained node, and one that does not answer", async ({ lab, nodes }) => {
  const [one, two, three] = nodes;
  await one.ok("network", "create", "-d", "overlay", "app");
  await one.ok("service", "create", "--name", "web", "--replicas", "3", ...serve);
  await settled(one, "web", 3);
  await one.ok("node", "update", "--availability", "drain", "node2");
  await until("node2 has no task", async () => !hostsOf(await settled(one, "web", 3)).has("node2"));
  await one.ok("node", "update", "--availability", "active", "node2");
  await lab.ok("cut", "node1", "node3");
  await lab.ok("cut", "node2", "node3");
  await until("node3 has no task", async () => !hostsOf(await settled(one, "web", 3)).has("node3"));
  await lab.ok("heal");
  await until("node3 stops its old tasks", async () => (await three.ok("ps", "-q")) === "");
  await remove([one, two, three], "web");
});

clusterTest("an update replaces the tasks one by one, and goes back if one fails", async ({ nodes }) => {
  const [one] = nodes;
  await one.ok("network", "create", "-d", "overlay", "app");
  const update = ["--update-monitor", "0.5s", "--update-failure-action", "rollback"];
  await one.ok("service", "create", "--name", "web", "--replicas", "2", ...update, ...serve);
  const first = await settled(one, "web", 2);
  await one.ok("service", "update", "--env", "LEVEL=debug", "web");
  const stateOf = async () => (await one.client.service("web")).UpdateStatus?.State;
  await until("the update is complete", async () => (await stateOf()) === "completed");
  const second = await settled(one, "web", 2);
  assert.ok(second.every(({ Id }) => !first.some((former) => former.Id === Id)));
  await one.ok("service", "update", "web", "sh", "-c", "exit 3");
  await until("the service has gone back", async () => (await stateOf()) === "rolled-back");
  await settled(one, "web", 2);
  const { Spec, UpdateStatus } = await one.client.service("web");
  assert.equal(Spec.Sandbox.Command.Args[0], "httpd");
  assert.match(UpdateStatus?.Message ?? "", /failed: its command exited with status 3/);
  await remove(nodes, "web");
});

clusterTest("a published port leads to the task on each node", async ({ nodes, outside }) => {
  const [one, two, three] = nodes;
  await one.ok("network", "create", "-d", "overlay", "app");
  const publish = ["--publish", "published=8080,target=80,mode=host"];
  await one.ok("service", "create", "--name", "web", "--mode", "global", ...publish, ...serve);
  await settled(one, "web", 3);
  for (const { ipv4 } of [one, two, three])
    assert.match(await outside.exec("busybox", "wget", "-qO-", `http://${ipv4}:8080/passwd`), /^root:/);
  await remove(nodes, "web");
});

clusterTest("a service that cannot work is refused", async ({ nodes }) => {
  const [one, two] = nodes;
  const create = ["service", "create", "--name", "web"];
  assert.match(await one.refusal(...create, "--network", "none-such", "true"), /network none-such not found/);
  assert.match(await one.refusal(...create, "--constraint", "zone=a", "true"), /invalid constraint "zone=a"/);
  assert.match(await one.refusal(...create, "--mode", "global", "--replicas", "2", "true"), /no effect/);
  assert.match(await one.refusal("service", "create", "--name", "a.b", "true"), /invalid service name "a.b"/);
  assert.match(await two.refusal(...create, "true"), /run this command on a manager/);
  assert.match(await one.refusal("service", "ps", "web"), /service web not found/);
});
