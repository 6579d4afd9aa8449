import { needsKernel } from "../../support/needs-kernel.ts";
import { EchoClient, echoServer } from "../daemon/echo-client.ts";
import { until } from "../until.ts";
import { clusterTests, type TestNode } from "./test-cluster.ts";

needsKernel("vxlan", "nftables bridge");

const clusterTest = clusterTests();
const port = 7000;

/** Returns commands that each delete one piece of the data path to `address`. */
async function deletions(
  node: TestNode,
  address: string,
): Promise<readonly (readonly [string, ...string[]])[]> {
  const [, bridge = "", mac = ""] =
    /dev (\S+) lladdr (\S+)/.exec(await node.exec("ip", "neighbor", "show", address)) ?? [];
  const tunnel = bridge.replace("br-", "vx-");
  return [
    ["bridge", "fdb", "del", mac, "dev", tunnel, "self"],
    ["bridge", "fdb", "del", mac, "dev", tunnel, "master"],
    ["ip", "neighbor", "del", address, "dev", bridge],
    ["nft", "flush", "chain", "inet", "weft", "overlay/input"],
    ["nft", "delete", "table", "inet", "weft"],
    ["nft", "delete", "table", "bridge", "weft-overlay"],
    ["ip", "link", "del", "weft-udp4789"],
    ["ip", "link", "del", tunnel],
    ["ip", "link", "del", bridge],
  ];
}

clusterTest("restores manually deleted kernel state without breaking open connections", async ({ nodes }) => {
  const [one, two] = nodes;
  await one.ok("network", "create", "-d", "overlay", "app");
  const near = await one.run("near", "--network", "app");
  const far = await two.run("far", "--network", "app");
  const address = far.address("ipv4");
  const [server = "", ...serverArgs] = echoServer(port);
  far.start(server, serverArgs);
  await until("the server is listening", async () => (await far.exec("ss", "-Hltn")).includes(`:${port} `));
  const conversation = new EchoClient(near, address, port);
  await conversation.roundTrip();
  for (const [program, ...args] of await deletions(one, address)) {
    await one.exec(program, ...args);
    await conversation.roundTrip();
    const command = [program, ...args].join(" ");
    await until(`the drift from ${command} is repaired`, async () => (await one.client.drift()).length === 0);
  }
  await conversation.roundTrip();
  conversation.end();
});
