import assert from "node:assert/strict";
import { type ChildProcess, execFileSync } from "node:child_process";
import { once } from "node:events";
import { join, resolve } from "node:path";
import {
  type ClusterFixture,
  clusterTests,
  type TestContainer,
  type TestNode,
} from "../../e2e/cluster/test-cluster.ts";
import { killManager, leaderFirst } from "../../e2e/cluster/test-managers.ts";
import { settled, untilReached, webServer } from "../../e2e/cluster/test-services.ts";
import { until } from "../../e2e/until.ts";
import { needsKernel } from "../../support/needs-kernel.ts";

needsKernel("vxlan", "nftables bridge");

const clusterTest = clusterTests();
const python = "/usr/bin/python3";

/** Runs the `acme` plugin on each node, backed by a shared SQLite database. */
class Acme {
  readonly #database: string;
  readonly #processes = new Map<TestNode, ChildProcess>();

  constructor({ lab }: ClusterFixture) {
    this.#database = join(lab.dir, "acme.sqlite");
  }

  /** Starts the plugin on a node, killing any previous instance. */
  async start(node: TestNode): Promise<void> {
    this.#processes.get(node)?.kill("SIGKILL");
    const args = [
      resolve("test/cluster/plugins/acme-plugin.py"),
      `/proc/${node.pid}/root/run/docker/plugins/acme.sock`,
      this.#database,
      node.name,
    ];
    const plugin = node.start(python, args, { stdio: ["ignore", "pipe", "inherit"] });
    this.#processes.set(node, plugin);
    await once(plugin.stdout ?? assert.fail(), "data");
  }

  /** Runs a SQL statement and returns the first column of each row. */
  sql(statement: string): readonly string[] {
    const program =
      "import sqlite3,sys\nwith sqlite3.connect(sys.argv[1],timeout=30) as db:\n for row in db.execute(sys.argv[2]): print(row[0])";
    return execFileSync(python, ["-c", program, this.#database, statement], { encoding: "utf8" })
      .split("\n")
      .slice(0, -1);
  }

  /** Makes the next call to `method` take effect but never respond. */
  lose(method: string, fault: "die" | "hang"): void {
    this.sql(`insert into faults values ('${method}', '${fault}')`);
  }

  async untilEmpty(): Promise<void> {
    const remaining = () =>
      this.sql("select pool from pools union select address from addresses union select id from networks");
    await until(
      "the plugin has no allocations left",
      () => remaining().length === 0,
      () => remaining().join(),
    );
  }
}

let shared: Acme | undefined;

async function acmeIn(fixture: ClusterFixture): Promise<Acme> {
  if (shared !== undefined) return shared;
  shared = new Acme(fixture);
  for (const node of fixture.nodes) await shared.start(node);
  for (const { name } of fixture.nodes.slice(1)) await fixture.nodes[0].ok("node", "promote", name);
  return shared;
}

/** Starts a container on each node, as soon as the node has the network. */
async function runOnAll(
  nodes: readonly TestNode[],
  network: string,
  prefix: string,
): Promise<readonly TestContainer[]> {
  const containers: TestContainer[] = [];
  for (const node of nodes) {
    await until(
      `${node.name} has ${network}`,
      async () => (await node.weft("network", "inspect", network)).status === 0,
    );
    containers.push(await node.run(`${prefix}-${node.name}`, "--network", network));
  }
  return containers;
}

async function untilPinged(
  { lab }: Pick<ClusterFixture, "lab">,
  from: TestContainer,
  to: string,
): Promise<void> {
  const ping = ["exec", from.node.name, "weft", "exec", from.name, "ping", "-c1", "-W1", to];
  await until(`${from.name} reaches ${to}`, () =>
    lab.ok(...ping).then(
      () => true,
      () => false,
    ),
  );
}

async function pluginLinks(node: TestNode): Promise<readonly string[]> {
  return (await node.exec("ip", "-brief", "link")).match(/^a[bxhc][0-9a-f]{10}/gm) ?? [];
}

clusterTest(
  "a global-scope plugin network spans three nodes and supports DNS and services",
  async (fixture) => {
    const acme = await acmeIn(fixture);
    const { nodes } = fixture;
    const [leader, follower = leader] = await leaderFirst(nodes);
    await follower.ok("network", "create", "-d", "acme", "--ipam-driver", "acme", "--ipv6", "wide");
    assert.deepEqual(acme.sql("select node from calls where method like '%AllocateNetwork'"), [leader.name]);

    const containers = await runOnAll(nodes, "wide", "c");
    assert.equal(acme.sql("select address from hosts").length, 9);
    const allocated = acme.sql("select address from addresses");
    const addresses = containers.flatMap((one) => [one.address("ipv4"), one.address("ipv6")]);
    assert.equal(new Set(addresses.filter((address) => allocated.includes(address))).size, 6);
    for (const from of containers) for (const to of containers) await untilPinged(fixture, from, to.name);
    const { Scope, IPAM, Options } = await leader.client.network("wide");
    assert.deepEqual(
      [Scope, IPAM.Driver, IPAM.Config[0], Options],
      ["global", "acme", { Subnet: "10.77.1.0/24", Gateway: "10.77.1.100" }, { "acme.vni": "701" }],
    );

    await leader.ok(
      "service",
      "create",
      "--name",
      "web",
      "--replicas",
      "3",
      "--network",
      "wide",
      "--vip",
      "10.77.1.80",
      ...webServer,
    );
    await untilReached(containers[0] ?? assert.fail(), ["http://10.77.1.80/"], await settled(leader, "web"));

    await leader.ok("service", "rm", "web");
    for (const node of nodes) await node.remove();
    await until(
      "the network is removed",
      async () => (await follower.weft("network", "rm", "wide")).status === 0,
    );
    await acme.untilEmpty();
    for (const node of nodes)
      await until(`${node.name} has no plugin links`, async () => (await pluginLinks(node)).length === 0);
  },
);

clusterTest("rolls back network creation when the plugin crashes before responding", async (fixture) => {
  const acme = await acmeIn(fixture);
  const [leader, follower = leader] = await leaderFirst(fixture.nodes);
  for (const method of [
    "IpamDriver.RequestPool",
    "IpamDriver.RequestAddress",
    "NetworkDriver.AllocateNetwork",
  ]) {
    acme.lose(method, "die");
    const message = await follower.fails("network", "create", "-d", "acme", "--ipam-driver", "acme", "wide");
    assert.match(message, new RegExp(`${method} request to plugin acme failed`));
    assert.equal(acme.sql("select pool from pools").length, 1);
    await acme.start(leader);
    await acme.untilEmpty();
    assert.deepEqual(await leader.client.networks({ filters: { driver: ["acme"] } }), []);
  }
});

clusterTest(
  "plugin IPAM on an overlay network survives a plugin crash and a leader failover",
  async (fixture) => {
    const acme = await acmeIn(fixture);
    const { lab, nodes } = fixture;
    const [leader, ...others] = await leaderFirst(nodes);
    const [second = leader] = others;
    await second.ok("network", "create", "-d", "overlay", "--ipam-driver", "acme", "app");
    const containers = [...(await runOnAll(nodes, "app", "first"))];

    acme.lose("IpamDriver.RequestAddress", "die");
    const chosen = ["--network", "app", "--ip", "10.77.1.50"];
    const refused = await second.fails("run", "--rm", ...chosen, "--rootfs", "/var/lib/rootfs", "true");
    assert.match(refused, /IpamDriver\.\w+ request to plugin acme failed/);
    await acme.start(leader);
    containers.push(await second.run("chosen", ...chosen));

    acme.lose("IpamDriver.RequestAddress", "hang");
    const interrupted = second.weft(
      "run",
      "--rm",
      "--network",
      "app",
      "--ip",
      "10.77.1.51",
      "--rootfs",
      "/var/lib/rootfs",
      "true",
    );
    await until("the plugin call is hanging", () => acme.sql("select method from faults").length === 0);
    killManager(lab, leader);
    await interrupted;
    await leaderFirst(others);
    for (const prefix of ["a", "b", "c", "d", "e"])
      containers.push(...(await runOnAll(others, "app", prefix)));
    await lab.ok("exec", leader.name, "weft", "up");
    await leaderFirst(nodes);

    const addresses = containers.map((one) => one.address("ipv4"));
    const allocated = acme.sql("select address from addresses");
    assert.equal(new Set(addresses.filter((address) => allocated.includes(address))).size, containers.length);
    await untilPinged(fixture, containers[0] ?? assert.fail(), `e-${second.name}`);
    for (const node of nodes) await node.remove();
    await second.ok("network", "rm", "app");
    await acme.untilEmpty();
  },
);

clusterTest("the example VXLAN driver connects containers across nodes", async (fixture) => {
  const { lab, nodes } = fixture;
  const config = JSON.stringify({ "weft-drivers": [resolve("examples/flat-driver.ts")] });
  for (const { name } of nodes) {
    await lab.ok(
      "exec",
      name,
      "sh",
      "-c",
      `echo '${config}' > /run/flat.json && weft down && weft up --config /run/flat.json`,
    );
    await leaderFirst(nodes);
  }
  const [one, two, three] = nodes;
  for (const name of ["plain", "other"]) await one.ok("network", "create", "-d", "flat", name);
  const vniOf = async (name: string) => (await one.client.network(name)).Options.vni;
  assert.deepEqual([await vniOf("plain"), await vniOf("other")], ["1", "2"]);

  const containers = await runOnAll(nodes, "plain", "c");
  for (const from of containers) for (const to of containers) await untilPinged(fixture, from, to.name);
  const forwardsTo = async ({ ipv4 }: TestNode) => (await one.exec("bridge", "fdb")).includes(`dst ${ipv4} `);
  await three.remove();
  await until("node1 removes its FDB entry for node3", async () => !(await forwardsTo(three)));
  assert.ok(await forwardsTo(two));
  assert.equal((await one.weft("drift")).status, 0);
  for (const node of nodes) await node.remove();
  await one.ok("network", "rm", "plain", "other");
});
