import assert from "node:assert/strict";
import { needsKernel } from "../../support/needs-kernel.ts";
import { until } from "../until.ts";
import { checkReplicas, createLan, endpointsOn } from "./physical-network.ts";
import { clusterTests } from "./test-cluster.ts";
import { httpGet, settled, webServer } from "./test-services.ts";

needsKernel("vxlan", "nftables bridge", "macvlan");

const clusterTest = clusterTests();

clusterTest("each replica on a macvlan network gets its own address, reachable from the LAN", (fixture) =>
  checkReplicas(fixture, "macvlan"),
);

clusterTest(
  "a static LAN address follows a rescheduled task and stays reserved at zero replicas",
  async (fixture) => {
    const { nodes, outside } = fixture;
    const [manager] = nodes;
    await createLan(fixture, "macvlan");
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
    assert.equal(await httpGet(outside, "http://198.18.0.53/"), first.Name);

    await manager.ok("node", "update", "--availability", "drain", first.Node);
    const [moved = assert.fail()] = await settled(manager, "dns", ([task]) => task?.Node !== first.Node);
    assert.equal(await httpGet(outside, "http://198.18.0.53/"), moved.Name);
    assert.equal((await manager.client.tasks("dns")).length, 2);
    await manager.ok("node", "update", "--availability", "active", first.Node);

    await manager.ok("service", "scale", "dns=0");
    await until("the task has stopped", async () => (await endpointsOn(manager)).length === 0);
    const runArgs = ["run", "--network", "lan", "--ip", "198.18.0.53", "--rootfs", "/var/lib/rootfs", "true"];
    assert.match(
      await (nodes.find(({ name }) => name !== moved.Node) ?? manager).fails(...runArgs),
      /address 198.18.0.53 is reserved for /,
    );
  },
);

clusterTest(
  "a node reports a missing config-only network and recovers once it is created",
  async (fixture) => {
    const [manager, ...workers] = fixture.nodes;
    const missing = /configuration network "wire" does not exist\. Create it on this node/;
    assert.match(await createLan(fixture, "macvlan", workers), missing);
    assert.match(await manager.ok("network", "ls"), /lan +macvlan +global, not on this node/);
    assert.match((await manager.weft("doctor")).stdout, missing);
    assert.match(
      await manager.fails("run", "--network", "lan", "--rootfs", "/var/lib/rootfs", "true"),
      missing,
    );

    await manager.ok("network", "create", "--config-only", "-o", "parent=eth0", "wire");
    await manager.run("late", "--network", "lan");
  },
);
