// Follows "Upgrade etcd" in docs/guides/managers.md with real daemons and etcd releases.

import assert from "node:assert/strict";
import { once } from "node:events";
import { after, before, test } from "node:test";
import { TestLab } from "../../cli/lab/test-lab.ts";
import { needsKernel } from "../../support/needs-kernel.ts";
import { type EtcdRelease, etcdReleases } from "../../support/peers/etcd.ts";
import { until } from "../until.ts";
import { TestNode } from "./test-cluster.ts";
import { leaderFirst } from "./test-managers.ts";

needsKernel("vxlan", "nftables bridge");

const releases = etcdReleases();
const [oldest, next] = releases;
const lab = new TestLab();
const node = (number: number) => new TestNode(lab, lab.nodes[number - 1] ?? assert.fail());
const managers = () => [1, 2, 3].map(node);

const install = ({ name }: TestNode, { path }: EtcdRelease) =>
  lab.ok("exec", name, "install", path, "/usr/local/bin/etcd");
const restart = ({ name }: TestNode) => lab.ok("exec", name, "sh", "-c", "weft down && weft up");
const etcdFindings = async ({ client }: TestNode) =>
  (await client.doctor()).filter(({ Code }) => Code === "cluster-etcd");

async function untilRuns(manager: TestNode, { version }: EtcdRelease): Promise<void> {
  await leaderFirst(managers());
  await until(`${manager.name} reports etcd ${version}`, async () => {
    const { EtcdVersion, Message } = await manager.client.node("self");
    return EtcdVersion === version && Message === "";
  });
}

before(() => lab.ok("up", "--nodes", "3"));
after(() => lab.remove());

test("refuses to promote a node with an older etcd, naming both versions", async () => {
  await install(node(1), next);
  for (const worker of [node(2), node(3)]) await install(worker, oldest);
  const error = await node(1).fails("node", "promote", "node2");
  assert.ok(error.includes(`etcd ${oldest.version} is older than the cluster's etcd ${next.version}`), error);
});

test("a promotion fails with etcd's reason if its port is taken", async () => {
  await install(node(1), oldest);
  const two = node(2);
  const squatter = two.start(
    process.execPath,
    ["-e", "net.createServer().listen(2378, () => console.log())"],
    { stdio: "pipe" },
  );
  await once(squatter.stdout ?? assert.fail(), "data");
  const error = await node(1)
    .fails("node", "promote", "node2")
    .finally(() => two.end());
  assert.match(error, /On node node2, etcd is down: .*address already in use$/);
});

test("upgrades the managers one at a time, and each accepts changes afterward", async () => {
  await node(1).ok("node", "promote", "node2", "node3");
  for (const release of releases.slice(1))
    for (const manager of managers()) {
      await install(manager, release);
      assert.equal((await etcdFindings(manager)).at(-1)?.Reason, "cluster-etcd/restart-needed");
      await restart(manager);
      await untilRuns(manager, release);
      await manager.ok("node", "update", "--label-add", `etcd=${release.version}`, manager.name);
    }
  await until("doctor reports no mix", async () => (await etcdFindings(node(1))).length === 0);
});

test("reports a downgrade on every manager, and recovers without another restart", async () => {
  const [one, three] = [node(1), node(3)];
  await install(three, oldest);
  assert.equal((await etcdFindings(three))[0]?.Reason, "cluster-etcd/incompatible");
  await restart(three);
  await until("node1 shows the reason", async () =>
    (await one.client.node("node3")).Message.includes(`etcd ${oldest.version} is older than`),
  );
  const newest = releases.at(-1) ?? next;
  await install(three, newest);
  await untilRuns(three, newest);
});
