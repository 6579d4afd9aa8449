import assert from "node:assert/strict";
import { type NamedNetns, namedNetns } from "../../support/named-netns.ts";
import { needsKernel } from "../../support/needs-kernel.ts";
import { ask, type FlowOptions, type RoundTrip, withFlow } from "../services/flow-client.ts";
import { until } from "../until.ts";
import { clusterTests } from "./test-cluster.ts";
import { settled, untilReached, webServer } from "./test-services.ts";

needsKernel("vxlan", "nftables bridge");

const clusterTest = clusterTests();
const create = "service create --name web --network app --publish 8080:80".split(" ");
/** An echo server that keeps serving after SIGTERM. */
const slowToStop = [
  ...["--stop-grace-period", "10m", "--rootfs", "/var/lib/rootfs", "sh", "-c"],
  "trap : TERM; nc -ll -p 80 -e cat & while :; do sleep 1; done",
];

type Path = FlowOptions & { readonly client: NamedNetns };

/** Runs `work` with one open connection per path. */
function withConnections(
  [path, ...rest]: readonly Path[],
  work: (connections: readonly RoundTrip[]) => Promise<void>,
): Promise<void> {
  if (path === undefined) return work([]);
  return withFlow(path.client, path, (first) => withConnections(rest, (others) => work([first, ...others])));
}

function responds(path: Path): Promise<boolean> {
  return ask(path.client, { ...path, timeoutMs: 1000 }).then(
    () => true,
    () => false,
  );
}

clusterTest(
  "open connections survive service rm, even if a new service reuses the name and port",
  async ({ lab, nodes, outside }) => {
    const [one, two, three] = nodes;
    await one.ok("network", "create", "-d", "overlay", "--ipv6", "app");
    await one.ok(...create, "--constraint", "node.hostname==node3", ...slowToStop);
    const [task = assert.fail()] = await settled(one, "web");
    const container = await one.run("client", "--network", "app");
    const vips = (await one.client.service("web")).VirtualIPs.app ?? [];
    const meshPaths = nodes
      .flatMap(({ ipv4, ipv6 }) => [ipv4, ipv6])
      .map((address) => ({ client: namedNetns("outside", outside.netns), address, port: 8080 }));
    meshPaths.push({ client: namedNetns(two.name, two.netns), address: "::1", port: 8080 }); // through the userland proxy
    await one.ok("network", "expose", "app");
    const paths = [
      ...meshPaths,
      ...vips.map((address) => ({ client: namedNetns(one.name, one.netns), address })),
      ...vips.map((address) => ({ client: namedNetns("client", container.netns), address })),
    ];
    for (const path of paths) await until(`${path.address} responds`, () => responds(path));

    await withConnections(paths, async (connections) => {
      const assertAlive = async () => {
        for (const echo of connections) assert.equal(await echo(), "\n");
      };
      await assertAlive();
      await one.ok("service", "rm", "web");
      for (const path of paths) await until(`${path.address} is closed`, async () => !(await responds(path)));
      for (const path of meshPaths)
        await assert.rejects(ask(path.client, path), { errnoName: "ECONNREFUSED" });
      await assertAlive();
      for (const node of nodes) assert.equal(await node.ok("drift"), "");

      await one.ok(...create, ...webServer);
      await untilReached(outside, [`http://${two.ipv4}:8080/`], await settled(one, "web"));
      await assertAlive();
    }).finally(() => lab.ok("exec", three.name, "weft", "kill", task.Name));
  },
);
