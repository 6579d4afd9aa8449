import assert from "node:assert/strict";
import { test } from "node:test";
import { Manager } from "../../src/cluster/manager/manager.ts";
import { systemClock } from "../../src/core/index.ts";
import { HostCluster } from "../../src/daemon/host-cluster.ts";
import { MemoryCluster, MemoryHost } from "../cluster/node/memory-cluster.ts";

test("of two clients that create a cluster, one succeeds, also after a crash while there was half a cluster", async () => {
  const cluster = new MemoryCluster("two clients");
  const host = new MemoryHost(cluster, 1);
  cluster.hosts.push(host);
  await cluster.during(host.start());
  const half = new Manager(host.managerStore, systemClock, cluster.random);
  await half.create({ pools: [], dataPort: 4789, gossipPort: 7946 });
  const operations = new HostCluster(host.node);
  const request = { AdvertiseAddr: host.address, DataPathPort: 4789, GossipPort: 7946, DefaultAddrPools: [] };
  const [one, other] = await cluster.during(
    Promise.allSettled([operations.init(request), operations.init(request)]),
  );
  assert.equal(one.status, "fulfilled");
  assert.equal(other.status === "rejected" && other.reason.code, "IN_CLUSTER");
  assert.equal((await cluster.during(operations.inspect())).Nodes, 1);
  await host.kill();
});
