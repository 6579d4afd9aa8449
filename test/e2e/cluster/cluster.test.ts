import assert from "node:assert/strict";
import { needsKernel } from "../../support/needs-kernel.ts";
import { until } from "../until.ts";
import { clusterTests } from "./test-cluster.ts";
import { settled, untilReached, webServer } from "./test-services.ts";

needsKernel("vxlan", "nftables bridge");

const clusterTest = clusterTests();

clusterTest(
  "containers reach each other by name across hosts, and the routing mesh forwards a published port",
  async ({ nodes }) => {
    const [one, , three] = nodes;
    await one.ok("network", "create", "-d", "overlay", "app");
    const web = await one.run("web", "--network", "app");
    const client = await three.run("client", "--network", "app");
    await web.agent;
    const agent = await client.agent;
    await until("web resolves", async () => (await agent.name("web")).data.length > 0);
    const [address = ""] = (await agent.name("web")).data;
    assert.equal(await agent.reach(address), client.address("ipv4"));
    const [network] = JSON.parse(await three.ok("network", "inspect", "-v", "app"));
    const placements = network.Endpoints.map(
      ({ Name, Node }: Readonly<Record<string, string>>) => `${Name} on ${Node}`,
    );
    assert.deepEqual(placements.sort(), ["client on node3", "web on node1"]);

    // Reuse the lab for the service test, since starting one takes several seconds.
    await one.ok(
      "service",
      "create",
      "--name",
      "shop",
      "--network",
      "app",
      "-p",
      "8080:80",
      "--constraint",
      "node.hostname==node2",
      ...webServer,
    );
    await untilReached(three, [`http://${one.ipv4}:8080/`], await settled(one, "shop"));
    await one.ok("service", "rm", "shop");
  },
);
