import assert from "node:assert/strict";
import { clusterTests, type TestNode } from "../../cluster/test-cluster.ts";
import { until } from "../../e2e/until.ts";
import { needsKernel } from "../../needs-kernel.ts";
import { stopSelfRepair, wordsOf } from "./trace-lab.ts";

needsKernel("vxlan", "nftables bridge", "ESP");

const labTest = clusterTests();
const dropping = (node: TestNode, match: string) =>
  node.exec("nft", `table inet broken { chain in { type filter hook input priority 0; ${match} drop; }; }`);

// The lab is small, because it may run in an emulator.
labTest("a trace and the nodes' probes follow ESP", async (scene) => {
  const [one, two] = scene.nodes;
  for (const node of [one, two]) await stopSelfRepair(scene, node);
  await one.ok("network", "create", "-d", "overlay", "--ipv6", "-o", "encrypted", "app");
  await until("node2 has the network", async () =>
    (await two.client.networks()).some(({ Name }) => Name === "app"),
  );
  await one.run("a", "--network", "app");
  await (await two.run("b", "--network", "app")).agent;
  const trace = (more = {}) => one.client.trace({ From: "a", To: "b", Port: 7777, ...more });
  const untilReachable = () => until("a reaches b", async () => (await trace()).Reachable);
  const lostPorts = async () =>
    (await one.client.pingNodes()).flatMap(({ Problems }) => Problems).filter((text) => text.includes("ESP"));

  await untilReachable();
  const { Hops } = await trace({ Protocol: "udp", IPv6: true });
  assert.deepEqual(
    Hops.filter(({ Step }) => Step === "tunnel").map(({ Place }) => Place),
    ["node1", "node2", "node2", "node1"],
  );
  assert.deepEqual(await lostPorts(), []);

  await dropping(two, "meta l4proto esp");
  assert.match(wordsOf(await trace()), /node2 does not accept ESP from node1: the rule/);
  await until("the probes name ESP", async () =>
    (await lostPorts()).includes("ESP, or 4790/udp inside it, from node1 to node2 is lost"),
  );
  await two.exec("nft", "delete table inet broken");
  await dropping(two, "udp dport 4790");
  assert.match(wordsOf(await trace()), /^node2: node2 does not accept UDP port 4790 from node1/);
  await two.exec("nft", "delete table inet broken");

  for (const node of [two, one]) {
    await untilReachable();
    await node.exec("ip", "xfrm", "state", "flush");
    assert.match(wordsOf(await trace()), new RegExp(`${node.name} lacks the IPsec state`));
    await node.client.repair();
  }
});
