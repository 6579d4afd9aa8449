// The ports that only a cluster without WireGuard uses between hosts.

import assert from "node:assert/strict";
import { clusterTests } from "../e2e/cluster/test-cluster.ts";
import { until } from "../e2e/until.ts";
import { needsKernel } from "../support/needs-kernel.ts";
import { problemsOn, whileDropping } from "./blocked-ports.ts";

needsKernel("vxlan", "nftables bridge");

const labTest = clusterTests({ encrypted: false });

labTest("reports the node pair, direction and port of blocked traffic", async ({ nodes }) => {
  const [one, , three] = nodes;
  assert.match(await one.ok("node", "ping"), /^FROM .*(\nnode\d +node\d +[\d.]+ ms +0% +1500){6}$/);
  for (const [match, lost] of [
    ["udp dport 4789", "4789/udp from node2 to node3 is blocked"],
    ["udp dport 4789 @th,312,8 6", "TCP inside the tunnel on 4789/udp between node2 and node3 is blocked"],
    ["udp dport 7946", "7946/udp from node2 to node3 is blocked"],
    ["tcp dport 7946", "7946/tcp from node2 to node3 is blocked"],
  ] as const) {
    await whileDropping(three, `ip saddr 198.18.0.2 ${match}`, async () => {
      await one.weft("node", "ping"); // instead of waiting for the next round of probes
      const { status, stdout } = await one.weft("status");
      assert.equal(status, 1);
      assert.deepEqual(stdout.match(/^PROBLEM .*/gm), [`PROBLEM  cluster: probes: ${lost}`]);
      assert.ok((await one.ok("node", "ls")).includes(lost));
      assert.deepEqual(await problemsOn(three), [lost]);
    });
    await one.ok("node", "ping");
    assert.deepEqual(await problemsOn(one), []);
  }
  const events = await one.ok("events", "--since", "1h", "--until", "0s", "--filter", "type=node");
  assert.match(events, /node probes-lost .*4789\/udp.*\n(.*\n)*.*node probes-recovered .*4789\/udp/);
});

labTest("tells partial packet loss from a blocked port", async ({ lab, nodes: [one, two] }) => {
  const ping = async () => (await one.weft("node", "ping")).stdout;
  const untilClear = () =>
    until("the report has cleared", async () => (await one.weft("node", "ping")).status === 0);
  const expectPartialLoss = async () => {
    const table = await ping();
    assert.match(table, /^node1 +node2 .* [1-9]\d?% +1500 +about \d+% packet loss between node1 and node2$/m);
    assert.match(table, /^node1 +node3 .* 0% +1500$/m);
    const { stdout } = await one.weft("status");
    assert.match(stdout, /^PROBLEM .*% packet loss between node1 and node2/m);
    assert.doesNotMatch(table + stdout, /is blocked|packets larger than/);
    assert.match(await one.ok("metrics"), /^weft_probe_loss_ratio\{node="node2"\} 0\.\d+$/m);
  };
  await lab.ok("loss", "node1", "node2", "20%");
  await expectPartialLoss().finally(() => lab.ok("heal"));
  await untilClear();

  const tunnel = `ip saddr ${one.ipv4} udp dport 4789`;
  await whileDropping(two, `${tunnel} udp sport & 1 == 1`, expectPartialLoss);
  await untilClear();

  await whileDropping(two, tunnel, async () =>
    assert.match(await ping(), /^node1 +node2 +-- +100% +1500 +4789\/udp from node1 to node2 is blocked$/m),
  );
  await untilClear();
});

labTest(
  "warns about a blocked VXLAN port on join, but does not mistake a dead daemon for one",
  async ({ lab, nodes }) => {
    const [one, two, three] = nodes;
    await three.ok("cluster", "leave");
    await whileDropping(two, "udp dport 4789", async () => {
      const token = await one.ok("cluster", "join-token", "-q", "worker");
      const { status, stderr } = await three.weft("cluster", "join", "--token", token, one.ipv4);
      assert.equal(status, 0);
      assert.match(
        stderr,
        /^weft: warning: 4789\/udp from node3 to node2 is blocked: containers on these nodes/m,
      );
    });
    await one.ok("node", "ping");
    await lab.ok("kill", three.name);
    assert.deepEqual(await problemsOn(two), []);
    await lab.ok("start", three.name);
    await until("all nodes are ready", async () =>
      (await one.client.nodes()).every(({ Status }) => Status === "ready"),
    );
  },
);
