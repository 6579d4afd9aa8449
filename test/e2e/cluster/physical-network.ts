import assert from "node:assert/strict";
import { until } from "../until.ts";
import { type ClusterFixture, outsideAddresses, type TestNode } from "./test-cluster.ts";
import { httpGet, settled, webServer } from "./test-services.ts";

const addresses = [
  ...["--subnet", "198.18.0.0/24", "--ip-range", "198.18.0.128/27", "--gateway", outsideAddresses.ipv4],
  ...["--ipv6", "--subnet", "fd18::/64", "--ip-range", "fd18::1:0/112"],
];

/** Creates the network `lan` on the nodes' physical segment and returns any warnings. */
export async function createLan(
  { nodes }: ClusterFixture,
  driver: string,
  configured: readonly TestNode[] = nodes,
): Promise<string> {
  for (const node of nodes) await node.weft("network", "rm", "wire"); // may be left from an earlier test
  for (const node of configured)
    await node.ok("network", "create", "--config-only", "-o", "parent=eth0", "wire");
  const { status, stderr } = await nodes[0].weft(
    "network",
    "create",
    "-d",
    driver,
    "--scope",
    "swarm",
    "--config-from",
    "wire",
    ...addresses,
    "lan",
  );
  assert.equal(status, 0, stderr);
  return stderr;
}

export async function endpointsOn(node: TestNode) {
  return (await node.client.network("lan", { verbose: true })).Endpoints ?? [];
}

/**
 * Checks that the LAN can reach three replicas over IPv4 and IPv6, and that a container can reach them by
 * name.
 */
export async function checkReplicas(fixture: ClusterFixture, driver: string): Promise<void> {
  const { nodes, outside } = fixture;
  const [manager, , third] = nodes;
  await createLan(fixture, driver);
  await manager.ok("service", "create", "--name", "web", "--replicas", "3", "--network", "lan", ...webServer);
  const tasks = await settled(manager, "web");
  assert.equal(new Set(tasks.map(({ Node }) => Node)).size, 3);
  await until("the manager sees all task endpoints", async () => (await endpointsOn(manager)).length === 3);
  const endpoints = await endpointsOn(manager);
  for (const { Name, IPv4Address, IPv6Address } of endpoints)
    for (const host of [IPv4Address, `[${IPv6Address}]`])
      assert.equal(await httpGet(outside, `http://${host}/`), Name);

  await third.run("client", "--network", "lan");
  const inClient = async (...command: readonly string[]) =>
    (await fixture.lab.ok("exec", third.name, "weft", "exec", "client", ...command)).trim();
  for (const { Name } of tasks)
    assert.equal(await inClient("wget", "-Y", "off", "-qO-", `http://${Name}/`), Name);
  const found = await inClient("nslookup", "-type=a", "web.");
  for (const { IPv4Address } of endpoints) assert.ok(found.includes(IPv4Address), found);
}
