import assert from "node:assert/strict";
import { test } from "node:test";
import { ServiceSpec, type ServiceSpecInput } from "../../../src/api/index.ts";
import { networkTable } from "../../../src/cluster/index.ts";
import { parseAddress } from "../../../src/core/index.ts";
import { virtualTable } from "../../../src/services/model/records.ts";
import { ServiceWorld, worldOf } from "./service-world.ts";

const Command = { Args: ["httpd"] };
const on = (...names: readonly string[]) => ({ Command, Networks: names.map((Network) => ({ Network })) });
const port = { Published: 8080, Target: 80 };
const specOf = (fields: Partial<ServiceSpecInput>) =>
  ServiceSpec.parse({ Name: "other", Container: { Command }, ...fields });

/** Returns a cluster with networks `app`, `dual` (IPv6), `back` (internal) and `tiny` (two IPs). */
async function worldWithNetworks(): Promise<ServiceWorld> {
  const world = new ServiceWorld();
  await world.addNode();
  const plain = { ipv6: false, internal: false, subnets: [], options: {}, labels: {} };
  for (const network of [
    { name: "app" },
    { name: "dual", ipv6: true },
    { name: "back", internal: true },
    { name: "tiny", subnets: [{ subnet: "10.9.0.0/30" }] },
  ])
    await world.store.transact((transaction) =>
      world.parts.createNetwork(transaction, { ...plain, ...network }),
    );
  return world;
}

test("rejects an invalid service without changing any state", async () => {
  const world = await worldWithNetworks();
  await world.put({ Ports: [port], Container: on("tiny") });
  await world.services.create(specOf({ Name: "second", Container: on("tiny") }));
  const { revision } = world.store;
  const cases: readonly [Partial<ServiceSpecInput>, RegExp][] = [
    [{ Name: "WEB" }, /already exists/],
    [{ Name: "a.b" }, /invalid service name/],
    [{ Ports: [port] }, /8080\/tcp is already in use by service web/],
    [{ Ports: [{ ...port, Mode: "host" }] }, /in use by service web/],
    [{ Ports: [port, port] }, /duplicate published ports/],
    [{ Ports: [port], EndpointMode: "dnsrr" }, /ingress mode can't be used with dnsrr mode/],
    [{ Ports: [port], Container: { Command, NetworkMode: "host" } }, /no effect with --network host/],
    [{ Balance: "client", EndpointMode: "dnsrr" }, /no effect/],
    [{ Mode: "global", Replicas: 2 }, /cannot set replicas on a global service/],
    [{ Constraints: ["constructor==a"] }, /invalid constraint/],
    [{ Container: on("missing") }, /network missing not found/],
    [{ Container: on("app", "app") }, /same network more than once/],
    [
      { Replicas: 2, Container: { Command, Networks: [{ Network: "app", IPv4Address: "10.0.0.9" }] } },
      /cannot share address 10.0.0.9/,
    ],
    [{ Container: { Command, Hostname: "{{.Slot}}" } }, /unknown placeholder/],
    [{ Container: {} }, /needs an image, or a rootfs and a command/],
    [{ Container: { Command: { Image: "Frontend:latest" } } }, /invalid image name/],
  ];
  for (const [fields, message] of cases) await assert.rejects(world.services.create(specOf(fields)), message);
  assert.equal(world.store.revision, revision);

  // Ignore the `recalls` counter, which increases when the manager reclaims spare IPs from nodes.
  const records = () => JSON.stringify([...world.store.range("")]).replaceAll(/"recalls":\d+/g, "");
  const before = records();
  await assert.rejects(world.services.create(specOf({ Container: on("app", "tiny") })), /no free address/);
  assert.equal(records(), before);
  await world.services.remove("web");
  await world.services.create(specOf({ Ports: [port], Container: on("tiny") }));
});

test("keeps VIPs and auto-assigned ports across updates and rollbacks", async () => {
  const world = await worldWithNetworks();
  await world.put({ Ports: [{ Target: 80 }], Container: on("dual") });
  const [first] = virtualTable.list(world.store);
  assert.deepEqual([first?.vips.length, first?.ports[0]?.hostPort], [2, 30_000]);
  await world.put({ Ports: [{ Target: 443 }, { Target: 80 }], Container: on("app", "dual") });
  const second = virtualTable.list(world.store).find(({ id }) => id === first?.id);
  assert.deepEqual(
    [second?.vips, second?.ports.map(({ hostPort }) => hostPort)],
    [first?.vips, [30_001, 30_000]],
  );
  await world.services.rollBack("web");
  assert.deepEqual(virtualTable.list(world.store), [first]);
});

test("tells the nodes whether a service's tasks have other replicas to find", async () => {
  for (const [fields, expected] of [
    [{ Replicas: 1 }, undefined],
    [{ Replicas: 2 }, true],
    [{ Mode: "global" }, true],
  ] as const) {
    const world = await worldWithNetworks();
    await world.put({ ...fields, Container: on("app") });
    assert.equal(virtualTable.list(world.store)[0]?.hasReplicas, expected);
  }
});

test("attaches a service to the ingress network as a fallback", async () => {
  const world = await worldWithNetworks();
  for (const [given, Ports, expected] of [
    [[], [], "ingress"],
    [["back"], [], "back"],
    [["back"], [port], "back,ingress"],
    [["app"], [port], "app"],
  ] as const) {
    await world.put({ Container: on(...given), Ports: [...Ports] });
    assert.equal(
      world.services
        .find("web")
        .spec.Container.Networks.map(({ Network }) => Network)
        .join(),
      expected,
    );
  }
});

test("enables IPv6 on the ingress network only if every node's MTU is large enough", async () => {
  for (const [vtep, mtu, families] of [
    ["192.0.2.1", 1500, [4, 6]],
    ["192.0.2.1", 1330, [4, 6]],
    ["192.0.2.1", 1329, [4]],
    ["192.0.2.1", 1280, [4]],
    ["2001:db8::1", 1350, [4, 6]],
    ["2001:db8::1", 1349, [4]],
  ] as const) {
    const world = new ServiceWorld();
    await world.addNode({ vtep: parseAddress(vtep), mtu: 9000 });
    await world.addNode({ vtep: parseAddress(`${vtep}0`), mtu });
    await world.put({ Ports: [port] });
    const [{ subnets, options } = assert.fail()] = networkTable.list(world.store);
    assert.deepEqual(
      subnets.map(({ family }) => family),
      families,
      `${vtep} ${mtu}`,
    );
    assert.deepEqual(options, { "com.docker.network.bridge.enable_icc": "false" });
  }
});

test("pauses a failed update instead of rolling back if the old published port is now taken", async () => {
  const world = await worldWithNetworks();
  await world.put({ Ports: [port], Update: { FailureAction: "rollback" } });
  await world.run(2000);
  await world.put({ Ports: [], ForceUpdate: 1 });
  await world.services.create(specOf({ Ports: [port], Replicas: 0 }));
  world.fault = () => "broken";
  await world.run(4000);
  const { update } = world.services.find("web");
  assert.match(`${update?.state} ${update?.message}`, /^paused .*rollback failed: port 8080/);
});

test("routes published ports to the network that provides the tasks' default route", async () => {
  for (const [priorities, expected] of [
    [{ app: 0, dual: 0 }, "dual"],
    [{ app: 1, dual: 0 }, "app"],
    [{ app: 0, dual: -1 }, "app"],
    [{ app: 0, back: 9 }, "app"],
  ] as const) {
    const world = await worldWithNetworks();
    const Networks = Object.entries(priorities).map(([Network, GwPriority]) => ({ Network, GwPriority }));
    await world.put({ Ports: [port], Container: { Command, Networks } });
    const withPorts = virtualTable.list(world.store).filter(({ ports }) => ports.length > 0);
    const nameOf = (network: string) => networkTable.list(world.store).find(({ id }) => id === network)?.name;
    assert.deepEqual(
      withPorts.map(({ network }) => nameOf(network)),
      [expected],
      JSON.stringify(priorities),
    );
  }
});

/** Returns the networks of service `web`. A `*` marks each network that has published ports. */
function networksIn({ store }: ServiceWorld): string {
  const nameOf = (network: string) => networkTable.list(store).find(({ id }) => id === network)?.name;
  const names = virtualTable
    .list(store)
    .map(({ network, ports }) => nameOf(network) + "*".repeat(ports.length));
  return names.sort().join(" ");
}

for (const [before, after, during, final] of [
  [["app"], ["app", "dual"], "app* dual*", "app dual*"],
  [["app", "dual"], ["app"], "app* dual*", "app*"],
  [["dual"], ["app", "dual"], "app dual*", "app dual*"],
  [["app"], ["dual"], "app* dual*", "dual*"],
  [["app", "back"], ["app"], "app* back", "app*"],
  [[], ["app"], "app* ingress*", "app*"],
] as const)
  test(`keeps old tasks reachable while a service moves from networks [${before}] to [${after}]`, async () => {
    const world = await worldWithNetworks();
    await world.put({
      Replicas: 2,
      Ports: [port],
      Container: on(...before),
      Update: { Order: "start-first" },
    });
    await world.run(2000);
    const initial = virtualTable.list(world.store);
    world.fault = () => "broken";
    await world.put({ Container: on(...after) });
    await world.run(4000);
    assert.equal(networksIn(world), during);
    await world.services.rollBack("web");
    await world.run(4000);
    assert.deepEqual(virtualTable.list(world.store), initial);
    world.fault = () => undefined;
    await world.put({ Container: on(...after) });
    await world.run(15_000);
    assert.equal(networksIn(world), final);
  });

test("a task on a dead node does not block detaching a service from a network", async () => {
  const world = await worldWithNetworks();
  const lost = await world.addNode();
  await world.put({ Container: on("app"), Constraints: ["node.role==worker"] });
  await world.run(2000);
  world.silent.add(lost.id);
  await world.put({ Container: on("dual"), Constraints: [] });
  assert.equal(networksIn(world), "app dual");
  await world.run(15_000);
  assert.equal(networksIn(world), "dual");
});

test("repeating a request retries failed tasks immediately, instead of reporting their old error", async () => {
  const world = await worldOf(1);
  world.fault = () => "network already exists";
  await world.put({ Restart: { Delay: 60 } });
  await world.run(5000);
  world.fault = () => undefined;
  await world.put({});
  assert.deepEqual(world.services.status()[0]?.problems, []);
  await world.run(2000);
  assert.equal(world.running.length, 1);
});
