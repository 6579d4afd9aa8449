// How etcd's version and failures affect promotions, on an in-memory cluster.

import assert from "node:assert/strict";
import { test } from "node:test";
import { etcdFindings } from "../../../src/diagnostics/doctor/etcd-findings.ts";
import { MemoryCluster, type MemoryHost } from "../simulation/memory-cluster.ts";

const withEtcd = (installed: string) => (host: MemoryHost) => Object.assign(host.etcd, { installed });
const idOf = ({ node }: MemoryHost) => node.records.joined.node;
const fault = "etcd is down: address already in use";

/** Creates a sole manager and two workers that have these versions installed. */
async function clusterOf(...versions: readonly [string, string, string]) {
  const cluster = new MemoryCluster("etcd versions");
  const add = (version: string) => cluster.add("worker", withEtcd(version));
  const hosts = [await add(versions[0]), await add(versions[1]), await add(versions[2])] as const;
  return {
    cluster,
    hosts,
    promote: (...some: readonly MemoryHost[]) =>
      cluster.during(Promise.all(some.map((host) => hosts[0].node.setRole(idOf(host), "manager")))),
    reported: () => hosts.map((host) => hosts[0].node.records.node(idOf(host))?.etcdVersion),
    doctor: async (host: MemoryHost) => {
      const health = (await cluster.during(host.node.health())) ?? assert.fail();
      return etcdFindings(health.etcd).map(({ Level, Found }) => `${Level}: ${Found}`);
    },
  };
}

test("refuses an older or much newer etcd before the sole manager starts its own", async () => {
  const { hosts, promote } = await clusterOf("3.5.16", "3.4.23", "3.7.5");
  const [one, two, three] = hosts;
  await assert.rejects(promote(two), {
    code: "FEATURE_MISSING",
    message: /^node host2 cannot become a manager: its etcd 3.4.23 is older than .* 3.5.16 \(on host1\)/,
  });
  await assert.rejects(promote(three), /etcd 3.7.5 is too new for .* 3.5.16/);
  assert.equal(one.etcd.running, undefined);

  two.etcd.installed = "3.5.30"; // the retry must not wait for the node's next report
  await promote(two);
});

test("refuses a host that joins with a manager token and an unsuitable etcd", async () => {
  const { cluster, hosts } = await clusterOf("3.5.16", "3.5.16", "3.5.16");
  await assert.rejects(cluster.add("manager", withEtcd("3.4.23")), /etcd 3.4.23 is older than .* 3.5.16/);
  assert.equal(hosts[0].node.manager.nodes().length, 3);
});

test("promotes nodes with different versions together, and doctor shows the mix", async () => {
  const { hosts, promote, doctor } = await clusterOf("3.4.23", "3.5.16", "3.4.30");
  const [one, two, three] = hosts;
  assert.deepEqual(await doctor(one), []);
  await promote(two, three);
  const [finding = "", ...others] = await doctor(one);
  assert.match(finding, /^warning: the managers run different minor versions: .*3.5.16 on host2/);
  assert.deepEqual(others, []);
});

test("a manager reports its running version, and a worker its installed one", async () => {
  const { cluster, hosts, promote, reported, doctor } = await clusterOf("3.4.23", "3.4.23", "3.4.23");
  const [one, two] = hosts;
  await promote(two);
  for (const { etcd } of hosts) etcd.installed = "3.5.16";
  await cluster.time.run(10_000);
  assert.deepEqual(reported(), ["3.4.23", "3.4.23", "3.5.16"]);
  assert.deepEqual(await doctor(two), ["note: version 3.5.16 is installed, but 3.4.23 is still running"]);

  for (const host of [one, two]) {
    await host.kill();
    await cluster.during(host.start());
    await cluster.time.run(20_000);
  }
  assert.deepEqual([reported(), await doctor(two)], [["3.5.16", "3.5.16", "3.5.16"], []]);
  two.etcd.installed = "3.4.23";
  assert.match((await doctor(two)).join(), /^problem: .* etcd 3.4.23 is older than .* 3.5.16/);
});

test("the other managers show why a member is down, and the version of its data", async () => {
  const { cluster, hosts, promote, reported, doctor } = await clusterOf("3.5.16", "3.5.16", "3.5.16");
  const [one, two, three] = hosts;
  await promote(two, three);
  await three.kill();
  Object.assign(three.etcd, { fault, installed: "3.4.23" });
  await cluster.during(three.start());
  await cluster.time.run(20_000);
  assert.deepEqual(await doctor(one), [`problem: on manager host3, ${fault}`]);
  assert.deepEqual(reported(), ["3.5.16", "3.5.16", "3.5.16"]);
});

for (const [who, at] of [
  ["first", 0],
  ["new", 1],
] as const)
  test(`a promotion fails with etcd's reason if it can't start on the ${who} manager`, async () => {
    const { cluster, hosts, promote } = await clusterOf("3.5.16", "3.5.16", "3.5.16");
    const [one, two] = hosts;
    hosts[at].etcd.fault = fault;
    await assert.rejects(promote(two), {
      message: `the node did not become a manager within 60s. On node ${hosts[at].name}, ${fault}`,
    });
    await cluster.time.run(40_000);
    assert.deepEqual(
      one.node.manager.nodes().flatMap(({ etcdFailure }) => etcdFailure ?? []),
      [],
    );
    hosts[at].etcd.fault = undefined;
    await promote(two);
  });

test("a join as a manager fails with the reason of the first manager's etcd", async () => {
  const { cluster, hosts } = await clusterOf("3.5.16", "3.5.16", "3.5.16");
  hosts[0].etcd.fault = fault;
  await assert.rejects(cluster.add("manager"), { message: new RegExp(`On node host1, ${fault}$`) });
});
