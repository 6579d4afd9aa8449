import assert from "node:assert/strict";
import { until } from "../e2e/until.ts";
import { needsKernel } from "../needs-kernel.ts";
import { checkReplicas, createLan, endpointsOn } from "./physical-network.ts";
import { clusterTests } from "./test-cluster.ts";
import { fetched, settled, webServer } from "./test-services.ts";

needsKernel("vxlan", "nftables bridge", "macvlan");

const clusterTest = clusterTests();

clusterTest("each replica on a macvlan network gets its own address, reachable from the LAN", (scene) =>
  checkReplicas(scene, "macvlan"),
);

clusterTest(
  "a static LAN address follows a rescheduled task and stays reserved at zero replicas",
  async (scene) => {
    const { nodes, outside } = scene;
    const [manager] = nodes;
    await createLan(scene, "macvlan");
    await manager.ok(
      "service",
      "create",
      "--name",
      "dns",
      "--network",
      "name=lan,ip=198.18.0.53",
      ...webServer,
    );
    const [first = assert.fail()] = await settled(manager, "dns");
    assert.equal(await fetched(outside, "http://198.18.0.53/"), first.Name);

    await manager.ok("node", "update", "--availability", "drain", first.Node);
    const [moved = assert.fail()] = await settled(manager, "dns", ([task]) => task?.Node !== first.Node);
    assert.equal(await fetched(outside, "http://198.18.0.53/"), moved.Name);
    assert.equal((await manager.client.tasks("dns")).length, 2);
    await manager.ok("node", "update", "--availability", "active", first.Node);

    await manager.ok("service", "scale", "dns=0");
    await until("the task has stopped", async () => (await endpointsOn(manager)).length === 0);
    const thief = ["run", "--network", "lan", "--ip", "198.18.0.53", "--rootfs", "/var/lib/rootfs", "true"];
    assert.match(
      await (nodes.find(({ name }) => name !== moved.Node) ?? manager).refusal(...thief),
      /address 198.18.0.53 is fixed for /,
    );
  },
);

clusterTest("a node reports a missing config-only network and recovers once it is created", async (scene) => {
  const [manager, ...workers] = scene.nodes;
  const lack = /configuration network "wire" does not exist: create it on this node/;
  assert.match(await createLan(scene, "macvlan", workers), lack);
  assert.match(await manager.ok("network", "ls"), /lan +macvlan +global, not on this node/);
  assert.match((await manager.weft("doctor")).stdout, lack);
  assert.match(await manager.refusal("run", "--network", "lan", "--rootfs", "/var/lib/rootfs", "true"), lack);

  await manager.ok("network", "create", "--config-only", "-o", "parent=eth0", "wire");
  await manager.run("late", "--network", "lan");
});
