// Creates a cluster with the previous version, then upgrades it one node at a time.

import { needsKernel } from "../../support/needs-kernel.ts";
import { EchoClient, echoServer } from "../daemon/echo-client.ts";
import { until } from "../until.ts";
import { rotateKeys, untilAllReachable } from "./cluster-steps.ts";
import { previousVersion } from "./previous-version.ts";
import { type ClusterFixture, clusterTests, joinWorker, type TestContainer } from "./test-cluster.ts";

needsKernel("vxlan", "nftables bridge");

const oldBinary = previousVersion("1.0.0-rc.2");
const clusterTest = clusterTests({ joined: false });
const port = 7000;

/** Forms a cluster running the previous version, starting from clean state directories. */
async function formOldCluster({ lab, nodes }: ClusterFixture): Promise<void> {
  for (const { name } of nodes.toReversed()) {
    await lab.ok("exec", name, "weft", "down", "--purge", "--force");
    await lab.ok("exec", name, "rm", "-rf", "/var/lib/weft");
    await lab.ok("exec", name, process.execPath, oldBinary, "up");
  }
  const [manager, ...workers] = nodes;
  await manager.ok("cluster", "init");
  for (const worker of workers) await joinWorker(manager, worker);
}

/** Creates a network with one container per node and waits for full connectivity. */
async function spanNetwork({ nodes }: ClusterFixture, network: string): Promise<readonly TestContainer[]> {
  await nodes[0].ok("network", "create", "-d", "overlay", network);
  const containers = await Promise.all(
    nodes.map((node) => node.run(`${network}-${node.name}`, "--network", network)),
  );
  await untilAllReachable(containers);
  return containers;
}

/** Opens a connection from every container to every other. */
async function connectAll(containers: readonly TestContainer[]): Promise<readonly EchoClient[]> {
  const [server = "", ...args] = echoServer(port);
  for (const container of containers) {
    container.start(server, args);
    await until("the server is listening", async () =>
      (await container.exec("ss", "-Hltn")).includes(`:${port} `),
    );
  }
  return containers.flatMap((from) =>
    containers.filter((to) => to !== from).map((to) => new EchoClient(from, to.address("ipv4"), port)),
  );
}

for (const order of ["first", "last"])
  clusterTest(`a rolling upgrade keeps connections open (manager ${order})`, async (fixture) => {
    const { lab, nodes } = fixture;
    await formOldCluster(fixture);
    const old = await spanNetwork(fixture, "app");
    const conversations = await connectAll(old);
    const talk = () => Promise.all(conversations.map((one) => one.roundTrip()));
    await talk();
    for (const node of order === "first" ? nodes : nodes.toReversed()) {
      await lab.ok("exec", node.name, "weft", "down");
      await talk();
      await lab.ok("start", node.name);
      await untilAllReachable(old);
      await rotateKeys(nodes[0]);
      for (const container of await spanNetwork(fixture, `after-${node.name}`)) await container.remove();
      await talk();
      await until(`${node.name} has no drift`, async () => (await node.client.drift()).length === 0);
    }
    for (const conversation of conversations) conversation.end();
  });
