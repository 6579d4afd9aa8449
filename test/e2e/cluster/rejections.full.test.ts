import assert from "node:assert/strict";
import { join } from "node:path";
import { namedNetns } from "../../support/named-netns.ts";
import { needsKernel } from "../../support/needs-kernel.ts";
import { netnsSysctls } from "../netns-sysctls.ts";
import { readStore } from "../store-contents.ts";
import { until } from "../until.ts";
import { type ClusterFixture, clusterTests, joinWorker } from "./test-cluster.ts";

needsKernel("vxlan", "nftables bridge");

const clusterTest = clusterTests({ joined: false });

/** Snapshots all host state that a cluster could leave behind. Restarts the daemons to do so. */
function snapshot({ lab, nodes }: ClusterFixture): Promise<readonly unknown[]> {
  return Promise.all(
    nodes.map(async (node) => {
      await lab.ok("kill", node.name);
      const store = await readStore(join(lab.dir, "nodes", node.name, "weft"));
      await lab.ok("start", node.name);
      return {
        store: [...store.networks.map(({ name }) => name), ...store.others],
        links: await node.exec("ip", "-oneline", "link"),
        addresses: await node.exec("ip", "-oneline", "address"),
        routes: await node.exec("ip", "route", "show", "table", "all"),
        neighbors: await node.exec("ip", "neighbor", "show", "nud", "permanent"),
        fdb: await node.exec("bridge", "fdb"),
        rules: await node.exec("nft", "list", "ruleset"),
        sysctls: netnsSysctls(namedNetns(node.name, node.netns)),
        sockets: await node.exec("ss", "-Hlntu"),
        processes: await lab.ok("exec", node.name, "ps", "-eo", "args"),
      };
    }),
  );
}

clusterTest("tearing down a cluster leaves no state on its hosts", async (fixture) => {
  const { nodes } = fixture;
  const [one, ...workers] = nodes;
  for (const node of nodes)
    await until(`duplicate address detection has finished on ${node.name}`, async () =>
      (await node.exec("ip", "-6", "address", "show", "dev", "eth0", "scope", "link", "-tentative")).includes(
        "inet6",
      ),
    );
  const before = await snapshot(fixture);
  await one.ok("cluster", "init");
  for (const worker of workers) await joinWorker(one, worker);
  await one.ok("network", "create", "-d", "overlay", "--ipv6", "app");
  await Promise.all(nodes.map((node) => node.run("box", "--network", "app", "-p", "8080:7777")));
  await Promise.all(nodes.map((node) => node.remove()));
  await one.ok("network", "rm", "app");
  for (const worker of workers) await worker.ok("cluster", "leave");
  await one.ok("cluster", "leave", "-f");
  assert.deepEqual(await snapshot(fixture), before);
});

clusterTest("invalid cluster commands fail with a clear error and change nothing", async ({ nodes }) => {
  const [one, two, three] = nodes;
  const create = ["network", "create", "-d", "overlay"];
  const notInCluster =
    /this host is not part of a cluster\. Run weft cluster init or weft cluster join first/;
  assert.match(await one.fails(...create, "app"), notInCluster);
  assert.match(await one.fails("cluster", "leave"), notInCluster);

  await one.ok("cluster", "init");
  const token = await one.ok("cluster", "join-token", "-q", "worker");
  const wrong = token.replace(/.$/, token.endsWith("a") ? "b" : "a");
  assert.match(await two.fails("cluster", "join", "--token", wrong, one.ipv4), /token/);
  assert.match(await two.fails("cluster", "join", "--token", "secret", one.ipv4), /token/);
  assert.match(await two.fails("cluster", "join", "--token", token, three.ipv4), /cannot reach a manager at/);
  for (const worker of [two, three]) await joinWorker(one, worker);
  assert.match(await two.fails("cluster", "join", "--token", token, one.ipv4), /already part of a cluster/);

  const notManager = /this node is a worker\. Run this command on a manager/;
  for (const command of [
    [...create, "app"],
    ["node", "ls"],
    ["cluster", "join-token", "worker"],
  ])
    assert.match(await two.fails(...command), notManager);

  await one.ok(...create, "--subnet", "10.99.0.0/29", "app");
  const cases = [
    [["app"], /network with name app already exists/],
    [["--subnet", "10.99.0.0/24", "other"], /overlaps/],
    [["--subnet", "198.18.0.0/24", "other"], /overlaps host subnet 198.18.0.0\/24 on node node\d/],
    [["-o", "com.docker.network.bridge.enable_icc=maybe", "other"], /"maybe" \(must be true or false\)/],
  ] as const;
  for (const [options, message] of cases) assert.match(await one.fails(...create, ...options), message);

  // Each host takes one address, leaving three of the six for containers.
  const last = await Promise.all([one, two, three].map((node) => node.run("last", "--network", "app")));
  const another = [..."run -d --name another --network app --rootfs /var/lib/rootfs true".split(" ")];
  assert.match(await two.fails(...another), /no available IPv4 addresses/);
  assert.deepEqual(
    (await two.client.containers({ all: true })).map(({ Name }) => Name),
    ["last"],
  );
  await last[0]?.remove();
  assert.match(
    await one.fails("network", "rm", "app"),
    /network app has active endpoints on node[23], node[23]/,
  );
  assert.match(await two.fails("network", "rm", "app"), notManager);
  assert.deepEqual(
    (await one.client.networks({ filters: { driver: ["overlay"] } })).map(({ Name }) => Name),
    ["app"],
  );
});
