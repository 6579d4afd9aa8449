import assert from "node:assert/strict";
import { clusterTests, type TestNode } from "../../e2e/cluster/test-cluster.ts";
import { httpGet, settled, webServer } from "../../e2e/cluster/test-services.ts";
import { until } from "../../e2e/until.ts";
import { needsKernel } from "../../support/needs-kernel.ts";

needsKernel("vxlan", "nftables bridge");

const clusterTest = clusterTests({ joined: false });

/** Installs a firewall that accepts only established traffic, local traffic and `rules`. */
const firewall = (node: TestNode, rules: string) =>
  node.exec(
    "nft",
    `table inet own; delete table inet own; table inet own { chain input { type filter hook input priority 0; policy drop;
      ct state established,related accept; iifname != { eth0, weft-wg } accept; meta l4proto icmpv6 accept; ${rules} }; }`,
  );

clusterTest(
  "a blocked WireGuard port fails a join, and is a problem afterward",
  async ({ nodes: [one, two, three] }) => {
    for (const node of [two, three]) await firewall(node, "");
    await firewall(one, "tcp dport 2377 accept; udp dport 4000 drop;");
    await one.exec(
      "nft",
      "table inet closed { chain in { type filter hook prerouting priority 0; udp dport 4000 drop; }; }",
    );
    await one.ok("cluster", "init", "--wireguard-port", "4000", "--wireguard-subnet", "10.250.0.0/16");
    const token = await one.ok("cluster", "join-token", "-q", "worker");
    const join = ["cluster", "join", "--token", token, one.ipv4];
    const blocked = /blocked between 4000\/udp on node1 \(198\.18\.0\.1\) and 51820\/udp on node2/;
    assert.match(await two.fails(...join), blocked);
    await one.exec("nft", "flush chain inet closed in");
    await firewall(one, "tcp dport 2377 accept; udp dport 4000 accept;");
    for (const node of [two, three]) await node.ok(...join);

    await one.exec("nft", "add rule inet closed in udp dport 4000 drop");
    await until("status names the port", async () => blocked.test((await one.weft("status")).stdout));
    const { status, stdout } = await one.weft("status");
    assert.equal(status, 1);
    assert.doesNotMatch(stdout, /2377/);
    assert.match((await one.client.node("node2")).Message, /unreachable from this manager over WireGuard/);
    await one.exec("nft", "delete table inet closed");
    await until("the tunnels are back", async () => (await one.weft("node", "ping")).status === 0);
    for (const driver of ["bridge", "overlay"])
      assert.match(
        await one.fails("network", "create", "-d", driver, "--subnet", "10.250.7.0/24", "x"),
        /10\.250\.0\.0\/16/,
      );
  },
);

clusterTest(
  "etcd, the routing mesh and an encrypted network work over WireGuard",
  async ({ lab, nodes, outside }) => {
    const [one, two, three] = nodes;
    await one.ok("node", "promote", "node2");
    await until("both managers form a quorum", () =>
      two.client.cluster().then(
        ({ Quorum }) => Quorum.Reached && Quorum.Required === 2,
        () => false,
      ),
    );
    const sockets = await one.exec("ss", "-Htn", "state", "established", "sport = :2378 or dport = :2378");
    assert.match(sockets, /10\.250\.0\.2/);
    assert.doesNotMatch(sockets, /198\.18\./);

    await two.ok("network", "create", "-d", "overlay", "-o", "encrypted", "app");
    await two.ok(
      "service",
      "create",
      "-d",
      "--name",
      "web",
      "--network",
      "app",
      "-p",
      "8080:80",
      "--constraint",
      "node.hostname==node3",
      ...webServer,
    );
    const [task] = await settled(one, "web");
    await firewall(one, "tcp dport { 2377, 8080 } accept; udp dport 4000 accept;");
    await firewall(two, "tcp dport 8080 accept;");
    const requests = [
      [outside, `${two.ipv4}:8080`],
      [three, `${one.ipv4}:8080`],
    ] as const;
    for (const [place, address] of requests)
      await until(
        `${address} responds`,
        async () => (await httpGet(place, `http://${address}/`)) === task?.Name,
      );
    const wget = ["--rootfs", "/var/lib/rootfs", "wget", "-qO-", "http://web/"];
    assert.equal(
      await lab.ok("exec", "node2", "weft", "run", "--rm", "--network", "app", ...wget),
      task?.Name,
    );
    assert.equal(await two.ok("service", "exec", "web", "cat", "/tmp/index.html"), task?.Name);
  },
);

clusterTest(
  "quorum recovers after the only reachable manager changes its WireGuard port",
  async ({ lab, nodes: [one, two] }) => {
    await firewall(one, "tcp dport 2377 accept; udp dport { 4000, 5000 } accept;");
    await one.ok("cluster", "join", "--wireguard-port", "5000", one.ipv4);
    assert.equal(await lab.ok("exec", one.name, "wg", "show", "weft-wg", "listen-port"), "5000");
    await until("the other manager accepts a write", () =>
      two.client.updateNode("node3", { Labels: { moved: "yes" } }).then(
        () => true,
        () => false,
      ),
    );
  },
);
