import assert from "node:assert/strict";
import { needsKernel } from "../../support/needs-kernel.ts";
import { sharedClusterTests } from "./shared-cluster.ts";
import { runningTasks, settled, startLoad, untilReached, webServer } from "./test-services.ts";

needsKernel("vxlan", "nftables bridge");

const clusterTest = sharedClusterTests();

clusterTest(
  "drains two nodes and rebalances onto them without a failed request",
  async ({ nodes, outside }) => {
    const [one] = nodes;
    const create = ["service", "create", "--update-monitor", "0.2s", "--stop-grace-period", "0s", "--name"];
    const slowServer = webServer.with(-1, `sleep 1; ${webServer.at(-1)}`);
    const sleeper = ["--rootfs", "/var/lib/rootfs", "sleep", "600"];
    await one.ok(...create, "web", "--replicas", "3", "--publish", "8080:80", ...slowServer);
    await one.ok(...create, "pinned", "--constraint", "node.hostname==node3", ...sleeper);
    const placement = async (service: string) =>
      (await runningTasks(one, service)).map(({ Node }) => Node).sort();
    const urls = nodes.map(({ ipv4 }) => `http://${ipv4}:8080/`);
    await untilReached(outside, urls, await settled(one, "web"));

    const load = startLoad(outside, urls, { perSecond: 50 });
    try {
      await one.ok("node", "drain", "node2");
      const { status, stderr } = await one.weft("node", "drain", "node3");
      assert.equal(status, 1);
      assert.match(stderr, /pinned\.1 is down: no active node satisfies the placement constraints/);
      assert.deepEqual(
        [await placement("web"), await placement("pinned")],
        [["node1", "node1", "node1"], []],
      );

      for (const name of ["node2", "node3"]) await one.ok("node", "activate", name);
      await settled(one, "pinned");
      const { stdout } = await one.weft("status");
      const [, advice = assert.fail(stdout)] =
        /spread the replicas with `weft (node activate .*)`/.exec(stdout) ?? [];
      await one.ok(...advice.split(" "));
      assert.deepEqual(await placement("web"), ["node1", "node2", "node3"]);
      assert.doesNotMatch((await one.weft("status")).stdout, /all replicas/);
    } finally {
      const { responses, failures } = await load.stop();
      assert.deepEqual(failures, []);
      console.log(`${Object.values(responses).reduce((sum, count) => sum + count, 0)} requests, none failed`);
    }
  },
);
