import assert from "node:assert/strict";
import { once } from "node:events";
import { runWeft } from "../../cli/weft-program.ts";
import { needsKernel } from "../../support/needs-kernel.ts";
import { until } from "../until.ts";
import { sharedClusterTests } from "./shared-cluster.ts";
import { type LabNetns, outsideAddresses, TestContainer } from "./test-cluster.ts";
import { httpGet, settled, startLoad, untilReached, webServer } from "./test-services.ts";

needsKernel("vxlan", "nftables bridge");

const clusterTest = sharedClusterTests();
const create = ["service", "create", "--name", "frontend", "--publish", "8080:80/tcp"];

clusterTest(
  "every node balances 3,000 requests across all tasks and preserves the client IP",
  async ({ nodes, outside }) => {
    const [one] = nodes;
    await one.ok(...create, "--replicas", "3", "--constraint", "node.hostname!=node3", ...webServer);
    const tasks = await settled(one, "frontend");
    for (const { ipv4, ipv6 } of nodes) {
      const urls = [`http://${ipv4}:8080/`, `http://[${ipv6}]:8080/`];
      await untilReached(outside, urls, tasks);
      const { responses, failures } = await startLoad(outside, urls, {
        count: 3000,
        perSecond: 5000,
      }).result();
      assert.deepEqual(failures, []);
      assert.deepEqual(
        Object.keys(responses).sort(),
        tasks.map(({ Name }) => Name),
      );
      assert.ok(Math.max(...Object.values(responses)) <= 1300, JSON.stringify(responses));
    }
    const clients: string[] = [];
    for await (const { Text } of one.client.serviceLogs("frontend"))
      clients.push(Text.replace(/^\[(?:::ffff:)?(.*)\].*/, "$1"));
    assert.deepEqual(new Set(clients), new Set(Object.values(outsideAddresses)));
    assert.ok(clients.length >= 9000);
    for (const node of nodes) assert.equal(await node.ok("drift"), "");
  },
);

clusterTest(
  "drops no requests during scaling, a rolling update and a node drain",
  async ({ nodes, outside }) => {
    const [one, two] = nodes;
    await one.ok("network", "create", "-d", "overlay", "mynet");
    await one.ok(
      ...create,
      "--replicas",
      "3",
      "--network",
      "mynet",
      "--update-monitor",
      "0.2s",
      ...webServer,
    );
    const { VirtualIPs } = await one.client.service("frontend");
    const paths = [
      { place: outside, urls: nodes.map(({ ipv4 }) => `http://${ipv4}:8080/`) },
      { place: await two.run("client", "--network", "mynet"), urls: [`http://${VirtualIPs.mynet?.[0]}/`] },
    ];
    const reachAll = async () => {
      const tasks = await settled(one, "frontend");
      for (const { place, urls } of paths) await untilReached(place, urls, tasks);
      return tasks;
    };
    await reachAll();
    const loads = paths.map(({ place, urls }) => startLoad(place, urls));
    await one.ok("service", "scale", "frontend=10");
    await reachAll();
    await one.ok("service", "scale", "frontend=2");
    await one.ok("service", "update", "--env", "LEVEL=debug", "frontend");
    const drained = (await reachAll())[0]?.Node ?? "";
    await one.ok("node", "update", "--availability", "drain", drained);
    await settled(one, "frontend", (tasks) => tasks.every(({ Node }) => Node !== drained));
    for (const { responses, failures } of await Promise.all(loads.map(({ stop }) => stop()))) {
      assert.deepEqual(failures, []);
      assert.equal(Object.keys(responses).length, 10 + 2 + 1);
    }
    await one.ok("node", "update", "--availability", "active", drained);
  },
);

clusterTest("drops no requests while a service switches networks", async ({ nodes, outside }) => {
  const [one] = nodes;
  await one.ok("network", "create", "-d", "overlay", "shop");
  await one.ok("network", "create", "-d", "overlay", "--ipv6", "dual");
  const order = ["--update-order", "start-first", "--update-monitor", "0.2s", "--stop-grace-period", "0s"];
  await one.ok(...create, "--replicas", "2", "--network", "shop", ...order, ...webServer);
  const urls = nodes.flatMap(({ ipv4, ipv6 }) => [`http://${ipv4}:8080/`, `http://[${ipv6}]:8080/`]);
  await untilReached(outside, urls, await settled(one, "frontend"));
  const load = startLoad(outside, urls, { perSecond: 100 });
  await one.fails("service", "update", "--network", "dual", "frontend", "false");
  await one.ok("service", "rollback", "frontend");
  await one.ok("service", "update", "--network", "dual", "frontend");
  await one.ok("service", "update", "--network-rm", "dual", "frontend");
  assert.deepEqual((await load.stop()).failures, []);
  for (const node of nodes)
    await until("there is no drift", async () => (await node.weft("drift")).stdout === "");
});

clusterTest(
  "a published port on an IPv4-only network is reachable from the host, tasks and IPv6 clients",
  async ({ nodes, outside }) => {
    const [one, two] = nodes;
    await one.ok("network", "create", "-d", "overlay", "mynet");
    await one.ok("network", "create", "-d", "overlay", "--internal", "back");
    await one.ok(...create, "--mode", "global", "--network", "back", "--network", "mynet", ...webServer);
    const tasks = await settled(one, "frontend");
    await untilReached(outside, [`http://[${two.ipv6}]:8080/`], tasks);
    await untilReached(
      two,
      ["127.0.0.1", "[::1]", two.ipv4, one.ipv4].map((host) => `http://${host}:8080/`),
      tasks,
    );
    const inTask = new TestContainer(
      two,
      await two.client.container(tasks.find(({ Node }) => Node === two.name)?.Name ?? ""),
    );
    await untilReached(
      inTask,
      nodes.map(({ ipv4 }) => `http://${ipv4}:8080/`),
      tasks,
    );
  },
);

clusterTest(
  "the routing mesh reports a port conflict and binds the port once it is free",
  async ({ nodes, outside }) => {
    const [one, two] = nodes;
    const url = `http://${two.ipv4}:8080/`;
    const httpd = two.start("busybox", [
      "httpd",
      "-f",
      "-p",
      "8080",
      "-h",
      `/proc/${two.pid}/root/var/lib/rootfs/etc`,
    ]);
    await until("the host process is listening", async () => (await httpGet(outside, `${url}passwd`)) !== "");
    await one.ok(...create, ...webServer);
    const warning = async () => (await one.weft("service", "ps", "frontend")).stderr;
    await until("the port conflict is reported", async () =>
      /a published port is not fully available on node node2: .*8080/.test(await warning()),
    );
    assert.match(await httpGet(outside, `${url}passwd`), /^root/);
    assert.match(await one.fails("run", "-p", "8080:80", "--rootfs", "/", "true"), /8080/);
    httpd.kill();
    await once(httpd, "exit");
    await untilReached(outside, [url], await settled(one, "frontend"));
    await until("the warning is cleared", async () => (await warning()) === "");

    await one.ok("service", "rm", "frontend");
    for (const node of nodes)
      await until(`${node.name} has cleaned up the service`, async () => {
        const leftovers = [
          await node.exec("nft", "list", "tables"),
          await node.exec("ip", "link"),
          await node.exec("ss", "-ltn"),
        ];
        return !/weft-services|vx-|:8080/.test(leftovers.join());
      });
  },
);

clusterTest(
  "a host-mode port is open only on nodes running a task",
  async ({ nodes: [one, two], outside }) => {
    const options = [
      "--publish",
      "published=8080,target=80,mode=host",
      "--constraint",
      "node.hostname==node2",
      "--network",
      "bridge",
    ];
    await one.ok("service", "create", "--name", "web", ...options, ...webServer);
    assert.match(await httpGet(outside, `http://${two.ipv4}:8080/`), /^web\.1\./);
    assert.equal(await httpGet(outside, `http://${one.ipv4}:8080/`), "");
  },
);

clusterTest("services can publish the same port on different host IPs", async ({ nodes, outside }) => {
  const [one, two, three] = nodes;
  await one.ok("network", "create", "-d", "overlay", "mynet");
  const serve = (name: string, ...ports: readonly string[]) =>
    one.weft(
      "service",
      "create",
      "--name",
      name,
      "--network",
      "mynet",
      ...ports.flatMap((port) => ["-p", port]),
      ...webServer,
    );
  await serve("local", "127.0.0.1:8080:80");
  await serve("six", "[::1]:8080:80", `[${three.ipv6}]:8080:80`);
  await serve("wire", `${two.ipv4}:8080:80`);
  const reach = async (place: LabNetns, host: string, name: string) =>
    untilReached(place, [`http://${host}:8080/`], await settled(one, name));
  for (const node of nodes) {
    await reach(node, "127.0.0.1", "local");
    await reach(node, "[::1]", "six");
  }
  await reach(outside, `[${three.ipv6}]`, "six");
  await reach(outside, two.ipv4, "wire");
  for (const host of [one.ipv4, three.ipv4, `[${one.ipv6}]`, `[${two.ipv6}]`])
    assert.equal(await httpGet(outside, `http://${host}:8080/`), "", host);
  assert.match(await one.ok("service", "ls"), /127\.0\.0\.1:8080->80\/tcp/);
  assert.match((await serve("all", "8080:80")).stderr, /8080\/tcp is already in use by service/);
  assert.match(await three.ok("trace", "-v", "node3", "[::1]:8080"), /six\.1\./);

  await one.ok(
    "service",
    "update",
    "--publish-rm",
    "8080",
    "--publish-add",
    "198.51.100.0/24:8080:80",
    "wire",
  );
  await until("weft doctor warns", async () =>
    /no node has an address matching 198.51.100.0\/24.*assign a matching address to a node/s.test(
      (await one.weft("doctor")).stdout,
    ),
  );
  await until(
    "the port is closed on the previous address",
    async () => (await httpGet(outside, `http://${two.ipv4}:8080/`)) === "",
  );
  await three.exec("ip", "address", "add", "198.51.100.3/32", "dev", "lo");
  await reach(three, "198.51.100.3", "wire");
  await three.exec("ip", "address", "delete", "198.51.100.3/32", "dev", "lo");
  await until(
    "the listener on the removed address is closed",
    async () => !(await three.exec("ss", "-ltn")).includes("198.51.100.3"),
  );
  for (const node of nodes) assert.equal(await node.ok("drift"), "");
});

clusterTest(
  "a host-mode port bound to a subnet listens only on the node's address in that subnet",
  async ({ nodes: [one, two], outside }) => {
    const port = "published=8080,target=80,mode=host,host-ip=198.18.0.0/24";
    await one.ok(
      "service",
      "create",
      "--name",
      "web",
      "-p",
      port,
      "--constraint",
      "node.hostname==node2",
      ...webServer,
    );
    assert.match(await httpGet(outside, `http://${two.ipv4}:8080/`), /^web\.1\./);
    assert.equal(await httpGet(outside, `http://[${two.ipv6}]:8080/`), "");
    assert.equal(await httpGet(two, "http://127.0.0.1:8080/"), "");
  },
);

clusterTest("falls back to source NAT for a task with NET_ADMIN", async ({ nodes, outside }) => {
  const [one] = nodes;
  await one.ok("network", "create", "-d", "overlay", "--ipv6", "vpn");
  const options = "--network vpn --cap-add NET_ADMIN --constraint node.hostname==node2".split(" ");
  await one.ok("service", "create", "--name", "frontend", ...options, ...webServer);
  const { status, stderr } = await one.weft("service", "update", "--publish-add", "8080:80", "frontend");
  assert.equal(status, 0, stderr);
  assert.match(stderr, /frontend on node2 cannot see the addresses of clients/);

  const urls = nodes.flatMap(({ ipv4, ipv6 }) => [`http://${ipv4}:8080/`, `http://[${ipv6}]:8080/`]);
  await untilReached(outside, urls, await settled(one, "frontend"));
  assert.deepEqual((await startLoad(outside, urls, { count: 120, perSecond: 500 }).result()).failures, []);
  const clients = new Set<string>();
  for await (const { Text } of one.client.serviceLogs("frontend"))
    clients.add(Text.replace(/^\[(?:::ffff:)?(.*)\].*/, "$1"));
  // The task's own node preserves the client's addresses. The other two substitute their own.
  assert.ok(Object.values(outsideAddresses).every((address) => clients.has(address)));
  assert.equal(clients.size, 6);
  assert.match(await one.ok("trace", "-v", "node3", "node1:8080"), /frontend\.1/);

  // Tasks always accept mesh traffic from nodes, so the ingress node must check the real client.
  for (const [cidr, family] of [
    [`${outsideAddresses.ipv4}/32`, 0],
    [`${outsideAddresses.ipv6}/128`, 1],
  ] as const) {
    const policy = { name: "clients", network: "vpn", select: {}, ingress: [{ from: [{ cidr }] }] };
    const applied = await runWeft(one.socketPath, ["policy", "apply", "-f", "-"], JSON.stringify(policy));
    assert.equal(applied.status, 0, applied.stderr);
    const responses = await Promise.all(urls.map((url) => httpGet(outside, url)));
    assert.deepEqual(
      responses.map(Boolean),
      urls.map((_, at) => at % 2 === family),
    );
  }
  await one.ok("policy", "rm", "clients");
  for (const node of nodes) assert.equal(await node.ok("drift"), "");
});
