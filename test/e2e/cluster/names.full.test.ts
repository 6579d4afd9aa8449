import assert from "node:assert/strict";
import { needsKernel } from "../../support/needs-kernel.ts";
import { until } from "../until.ts";
import { sharedClusterTests } from "./shared-cluster.ts";
import type { TestContainer } from "./test-cluster.ts";

needsKernel("vxlan", "nftables bridge");

const clusterTest = sharedClusterTests();

async function lookup(from: TestContainer, name: string): Promise<readonly string[]> {
  return (await (await from.agent).name(name)).data;
}

/** Waits until `name` resolves to exactly these addresses in the container. */
function untilResolves(from: TestContainer, name: string, addresses: readonly string[]): Promise<void> {
  return until(`${from.name} resolves ${name} to ${addresses.join() || "nothing"}`, async () => {
    const found = await lookup(from, name);
    return found.join() === addresses.join();
  });
}

clusterTest("a container is reachable as soon as its name resolves", async ({ nodes: [one, two, three] }) => {
  await one.ok("network", "create", "-d", "overlay", "app");
  const client = await one.run("asker", "--network", "app");
  const agent = await client.agent;
  for (const [i, node] of [two, three, two, three].entries()) {
    const name = `box${i}`;
    const running = node.run(name, "--network", "app");
    await until(`${name} resolves`, async () => (await lookup(client, name)).length > 0);
    await agent.reach((await lookup(client, name))[0] ?? "", "icmp"); // sends one packet
    await (await running).remove();
    await untilResolves(client, name, []);
  }
});

clusterTest(
  "traffic follows an IP address that moves to another host",
  async ({ nodes: [one, two, three] }) => {
    await one.ok("network", "create", "-d", "overlay", "--subnet", "10.99.0.0/24", "app");
    const client = await one.run("asker", "--network", "app");
    for (const node of [two, three, one, two]) {
      const moving = await node.run("moving", "--network", "app", "--ip", "10.99.0.77");
      await moving.agent;
      await untilResolves(client, "moving", ["10.99.0.77"]);
      assert.equal(await (await client.agent).reach("10.99.0.77"), client.address("ipv4"));
      await moving.remove();
    }
    await client.remove();
    await one.ok("network", "rm", "app");
  },
);

clusterTest("withdraws a node's DNS records until its partition heals", async ({ lab, nodes }) => {
  const [one, two, three] = nodes;
  await one.ok("network", "create", "-d", "overlay", "app");
  const containers = await Promise.all(nodes.map((node) => node.run(`on-${node.name}`, "--network", "app")));
  const [first, second, third] = containers;
  assert.ok(first !== undefined && second !== undefined && third !== undefined);
  const removed = await three.run("ends", "--network", "app");
  const address = (container: TestContainer) => [container.address("ipv4")];
  for (const from of containers)
    for (const to of [...containers, removed]) await untilResolves(from, to.name, address(to));

  for (const { name } of [one, two]) await lab.ok("cut", name, three.name);
  for (const from of [first, second]) await untilResolves(from, third.name, []);
  for (const to of [first, second]) await untilResolves(third, to.name, []);
  await untilResolves(first, second.name, address(second));
  // Changes made during the partition must propagate once it heals.
  await removed.remove();
  const added = await one.run("begins", "--network", "app");
  await lab.ok("heal");
  const all = [...containers, added];
  for (const from of all) for (const to of all) await untilResolves(from, to.name, address(to));
  for (const from of all) await untilResolves(from, removed.name, []);
  for (const from of all)
    for (const to of all) {
      await to.agent;
      assert.equal(await (await from.agent).reach(to.address("ipv4")), from.address("ipv4"));
    }
});
