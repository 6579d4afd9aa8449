import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { withExample } from "../e2e/cluster/example-stacks.ts";
import { sharedClusterTests } from "../e2e/cluster/shared-cluster.ts";
import { runningTasks } from "../e2e/cluster/test-services.ts";
import { needsKernel } from "../support/needs-kernel.ts";
import { etcdImage } from "../support/peers/debian-images.ts";
import { etcdGuideFiles } from "./clustered-software.ts";

needsKernel("vxlan", "nftables bridge");

const clusterTest = sharedClusterTests();

clusterTest(
  "the etcd cluster in docs/guides/clustered-software.md starts, and keeps its quorum in an update",
  (fixture) =>
    withExample("database", fixture, async ({ registry, dir, weft }) => {
      const [manager] = fixture.nodes;
      const { compose, placement } = etcdGuideFiles(await registry.push("etcd:1", etcdImage()));
      writeFileSync(join(dir, "placement.yaml"), placement);
      const deploy = (file: string) => {
        writeFileSync(join(dir, "compose.yaml"), file);
        return weft("stack deploy --with-registry-auth -c compose.yaml -c placement.yaml kv".split(" "));
      };
      const running = async () =>
        (await Promise.all([1, 2, 3].map((number) => runningTasks(manager, `kv_etcd${number}`)))).flat();

      await deploy(compose);
      await manager.ok("service", "exec", "kv_etcd1", "etcdctl", "put", "greeting", "hello");
      const before = await running();
      assert.deepEqual(
        before.map(({ Node }) => Node),
        ["node1", "node2", "node3"],
      );

      let isDone = false;
      const update = deploy(compose.replace("RETENTION: 1h", "RETENTION: 2h")).finally(() => {
        isDone = true;
      });
      let fewest = 3;
      while (!isDone) fewest = Math.min(fewest, (await running()).length);
      await update;
      assert.equal(fewest, 2);
      assert.ok((await running()).every(({ Name }, member) => Name !== before[member]?.Name));
      assert.equal(
        await manager.ok("service", "exec", "kv_etcd3", "etcdctl", "get", "greeting"),
        "greeting\nhello",
      );
      await manager.ok("stack", "rm", "kv");
    }),
);
