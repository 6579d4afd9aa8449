// Creates a cluster with the previous version, then upgrades it one node at a time.
import { Conversation, echoServer } from "../e2e/daemon/conversation.ts";
import { until } from "../e2e/until.ts";
import { needsKernel } from "../needs-kernel.ts";
import { allReached, rotateKeys } from "./cluster-steps.ts";
import { type ClusterScene, clusterTests, joinWorker, type TestContainer } from "./test-cluster.ts";
import { versionBefore } from "./version-before.ts";

needsKernel("vxlan", "nftables bridge");

const oldProgram = versionBefore();
const clusterTest = clusterTests({ joined: false });
const port = 7000;

/** Forms a cluster running the previous version, starting from clean state directories. */
async function formOldCluster({ lab, nodes }: ClusterScene): Promise<void> {
  for (const { name } of nodes.toReversed()) {
    await lab.ok("exec", name, "weft", "down", "--purge", "--force");
    await lab.ok("exec", name, "rm", "-rf", "/var/lib/weft");
    await lab.ok("exec", name, process.execPath, oldProgram, "up");
  }
  const [manager, ...workers] = nodes;
  await manager.ok("cluster", "init");
  for (const worker of workers) await joinWorker(manager, worker);
}

/** Creates a network with one container per node and waits for full connectivity. */
async function spanNetwork({ nodes }: ClusterScene, network: string): Promise<readonly TestContainer[]> {
  await nodes[0].ok("network", "create", "-d", "overlay", network);
  const containers = await Promise.all(
    nodes.map((node) => node.run(`${network}-${node.name}`, "--network", network)),
  );
  await allReached(containers);
  return containers;
}

/** Opens a connection from every container to every other. */
async function connectAll(containers: readonly TestContainer[]): Promise<readonly Conversation[]> {
  const [server = "", ...args] = echoServer(port);
  for (const container of containers) {
    container.start(server, args);
    await until("the server is listening", async () =>
      (await container.exec("ss", "-Hltn")).includes(`:${port} `),
    );
  }
  return containers.flatMap((from) =>
    containers.filter((to) => to !== from).map((to) => new Conversation(from, to.address("ipv4"), port)),
  );
}

for (const turn of ["first", "last"])
  clusterTest(`a rolling upgrade keeps connections open (manager ${turn})`, async (scene) => {
    const { lab, nodes } = scene;
    await formOldCluster(scene);
    const old = await spanNetwork(scene, "app");
    const conversations = await connectAll(old);
    const talk = () => Promise.all(conversations.map((one) => one.goOn()));
    await talk();
    for (const node of turn === "first" ? nodes : nodes.toReversed()) {
      await lab.ok("exec", node.name, "weft", "down");
      await talk();
      await lab.ok("start", node.name);
      await allReached(old);
      await rotateKeys(nodes[0]);
      for (const container of await spanNetwork(scene, `after-${node.name}`)) await container.remove();
      await talk();
      await until(`${node.name} has no drift`, async () => (await node.client.drift()).length === 0);
    }
    for (const conversation of conversations) conversation.end();
  });
