import { until } from "../until.ts";
import type { TestContainer, TestNode } from "./test-cluster.ts";

/** Waits until every container can reach every other by name. */
export async function untilAllReachable(containers: readonly TestContainer[]): Promise<void> {
  for (const { agent } of containers) await agent; // wait until listening
  for (const from of containers)
    for (const to of containers)
      await until(`${from.name} reaches ${to.name}`, async () => {
        const agent = await from.agent;
        const [address] = (await agent.name(to.name)).data;
        return address === to.address("ipv4") && (await agent.unreached(address)) === undefined;
      });
}

/** Rotates the cluster key and waits until all nodes have switched. */
export async function rotateKeys({ client }: TestNode): Promise<void> {
  const [old] = (await client.clusterKeys()).Keys;
  await client.rotateClusterKeys();
  await until("all nodes have only the new key", async () => {
    const { Keys, Lagging } = await client.clusterKeys();
    return Keys.length === 1 && Lagging.length === 0 && Keys[0]?.Id !== old?.Id;
  });
}

/** Returns the sorted IPv4 node addresses that a node's overlay firewall allows. */
export async function guardedNodes(node: TestNode): Promise<readonly string[]> {
  const listed = await node.exec("nft", "list", "set", "inet", "weft", "overlay/nodes4");
  return [...(listed.match(/(\d+\.){3}\d+/g) ?? [])].sort();
}
