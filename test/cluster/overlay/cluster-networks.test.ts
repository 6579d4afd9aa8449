import assert from "node:assert/strict";
import { test } from "node:test";
import { NetworkCreate, type NetworkCreateInput } from "../../../src/api/index.ts";
import { HostNetworks, type HostNetworksInit } from "../../../src/containers/networking/index.ts";
import { virtualTable } from "../../../src/services/model/records.ts";
import { FakePlugin } from "../plugins/fake-plugin.ts";
import { ServiceFixture } from "../simulation/service-fixture.ts";

const wire = { Subnet: "192.0.2.0/24", IPRange: "192.0.2.128/25", Gateway: "192.0.2.254" };
const lan = {
  Name: "lan",
  Driver: "macvlan",
  Scope: "swarm",
  ConfigFrom: "wire",
  IPAM: { Config: [wire] },
} as const;

/** Returns a host's network API and a helper that creates networks. */
function networksOn(fixture: ServiceFixture, number: number) {
  const { controller, node } = fixture.host(number);
  const deps: Partial<HostNetworksInit> = { controller, cluster: node.networks, emit: () => {} };
  const networks = new HostNetworks(deps as HostNetworksInit); // container dependencies are unused here
  const create = (request: unknown) =>
    fixture.cluster.during(networks.createNetwork(NetworkCreate.parse(request)));
  return { networks, create };
}

/** Adds the link `eth<number>` to a host, plus a config-only network that uses it as parent. */
async function addConfigNetwork(
  fixture: ServiceFixture,
  number: number,
  more: Partial<NetworkCreateInput> = {},
): Promise<void> {
  const { kernel, facts } = fixture.host(number);
  const name = `eth${number}`;
  facts.links.set(name, "device");
  const link = { kind: "link", netns: "host", name, spec: { type: "adopted" } } as const;
  kernel.reset([
    ...kernel.all().map(({ object }) => object),
    link,
    { kind: "up", netns: "host", link: name },
  ]);
  await networksOn(fixture, number).create({
    Name: "wire",
    ConfigOnly: true,
    Options: { parent: name },
    ...more,
  });
}

test("a swarm-scoped macvlan network uses each node's parent interface and cluster-wide IPAM", async () => {
  const fixture = await ServiceFixture.create(2);
  await addConfigNetwork(fixture, 1, { IPAM: { Config: [wire] } });
  await addConfigNetwork(fixture, 2);
  const { Id, Warnings } = await networksOn(fixture, 1).create({
    ...lan,
    IPAM: undefined,
    Options: { macvlan_mode: "vepa" },
  });
  await fixture.pass(1);
  const [view] = networksOn(fixture, 2).networks.networks({ name: ["lan"] });
  assert.deepEqual(
    [Warnings, view?.Id, view?.Scope, view?.Options, view?.IPAM],
    [
      [],
      Id,
      "global",
      { macvlan_mode: "vepa", parent: "eth2" },
      { Driver: "default", Options: {}, Config: [wire] },
    ],
  );
  await assert.rejects(fixture.run(2, "router", "lan", { ipv4Address: "192.0.2.254" }), {
    code: "ADDRESS_OUT_OF_RANGE",
  });

  const Container = { Command: { Args: ["serve"] }, Networks: [{ Network: "lan" }] };
  await fixture.serve("web", { Replicas: 2, Container });
  const endpoints = await fixture.cluster.during(
    fixture.host(1).node.networks.endpoints(fixture.host(1).controller.network("lan").id),
  );
  const addresses = new Set(
    endpoints.flatMap((endpoint) => endpoint.addresses).filter((one) => /^192.0.2.1[23]\d$/.test(one)),
  );
  assert.deepEqual([addresses.size, virtualTable.list(fixture.manager.store)[0]?.vips], [2, []]);
  await assert.rejects(fixture.serve("vip", { Container, FixedVIPs: ["192.0.2.9"] }), {
    message: /macvlan network lan does not support virtual IPs/,
  });
  const Ports = [{ Published: 80, Target: 80 }];
  await assert.rejects(fixture.serve("ports", { Container, Ports }), {
    message: /cannot publish ports because the tasks' default route is on macvlan network lan/,
  });
  await fixture.serve("both", {
    Replicas: 0,
    Ports,
    Container: { ...Container, Networks: [{ Network: "lan" }, { Network: "front", GwPriority: 1 }] },
  });
});

test("reports a network as unavailable on a node that lacks its --config-from network", async () => {
  const fixture = await ServiceFixture.create(2);
  const { networks, create } = networksOn(fixture, 1);
  const reason =
    'configuration network "wire" does not exist. Create it on this node, for example with weft network create --config-only -o parent=eth0 wire';
  const message = `network lan is not available on this node: ${reason}`;
  assert.deepEqual((await create(lan)).Warnings, [message]);
  assert.deepEqual(
    networks.networks({ driver: ["macvlan"] }).map(({ UnavailableReason }) => UnavailableReason),
    [reason],
  );
  assert.equal((await networks.network("lan", { verbose: false })).UnavailableReason, reason);
  assert.throws(() => fixture.host(1).controller.network("lan"), { message });
  assert.deepEqual(
    [
      (await fixture.cluster.during(fixture.host(1).node.health()))?.needingSetup.length,
      fixture.host(1).failingJobs(),
    ],
    [1, []],
  );

  await addConfigNetwork(fixture, 2);
  assert.deepEqual(
    [fixture.host(2).controller.network("lan").driver, fixture.host(2).node.networks.absent()],
    ["macvlan", []],
  );
  await fixture.cluster.during(networks.removeNetwork("lan"));
  await fixture.pass(1);
  assert.deepEqual(
    [1, 2].map((number) => networksOn(fixture, number).networks.networks({ name: ["lan"] })),
    [[], []],
  );
});

test("rejects invalid swarm-scoped network requests without creating anything", async () => {
  const fixture = await ServiceFixture.create(1);
  await addConfigNetwork(fixture, 1, { IPAM: { Config: [wire] } });
  const other = (fields: object) => ({ IPAM: { Config: [{ ...wire, ...fields }] } });
  const cases: readonly (readonly [object, RegExp])[] = [
    [{ Driver: "bridge" }, /bridge networks are local to one host/],
    [{ Driver: "null" }, /null networks are local to one host/],
    [{ Driver: "overlay", Scope: "local" }, /overlay networks cannot have local scope/],
    [{ Driver: "overlay" }, /cannot use --config-from for an overlay network/],
    [{ ConfigFrom: "front" }, /network front is not a configuration network/],
    [{ IPAM: { Config: [{ Subnet: "10.56.0.0/16" }] } }, /subnet 10.56.0.0\/16 overlaps network front/],
    [{ EnableIPv4: false }, /cannot use --ipv4=false for a cluster-wide network/],
    [{ IPAM: { Driver: "null" } }, /cannot use --ipam-driver null/],
    [{ IPAM: { Options: { a: "b" } } }, /cannot use --ipam-opt without --ipam-driver/],
    [{ ConfigFrom: "" }, /network lan needs a parent interface to reach other nodes/],
    [{ ConfigFrom: "", IPAM: undefined }, /requires the physical network's IPv4 subnet/],
    [{ EnableIPv6: true }, /requires the physical network's IPv6 subnet/],
    [{ Options: { mode: "l2" } }, /unknown option "mode"/],
    [
      other({ Gateway: "192.0.2.253" }),
      /configuration network wire has gateway 192.0.2.254, which does not match the cluster network/,
    ],
    [
      other({ Subnet: "192.0.2.0/23" }),
      /configuration network wire has subnet 192.0.2.0\/24, which does not match/,
    ],
  ];
  for (const [fields, message] of cases)
    await assert.rejects(networksOn(fixture, 1).create({ ...lan, ...fields }), { message });
  assert.deepEqual(
    fixture.manager.networks().map(({ name }) => name),
    ["front"],
  );
});

test("a global-scope driver creates a cluster-wide network without --scope", async () => {
  const fixture = await new FakePlugin().fixture(1);
  const { Id } = await networksOn(fixture, 1).create({
    Name: "wide",
    Driver: "company",
    IPAM: { Driver: "company", Options: { site: "a" } },
  });
  const [view] = networksOn(fixture, 1).networks.networks({ id: [Id] });
  assert.deepEqual(view?.IPAM, {
    Driver: "company",
    Options: { site: "a" },
    Config: [{ Subnet: "10.77.1.0/24", Gateway: "10.77.1.100" }],
  });
});

test("creates a network in the subnet of one whose removal this node hasn't applied yet", async () => {
  const fixture = await ServiceFixture.create(1);
  const { create } = networksOn(fixture, 1);
  const request = { Driver: "overlay", IPAM: { Config: [{ Subnet: "10.99.0.0/24" }] } };
  const { Id } = await create({ ...request, Name: "old" });
  const { node, controller } = fixture.host(1);
  const stale = node.networks.record(Id);
  await fixture.cluster.during(node.networks.remove(Id));
  await node.records.applyNetwork(Id, stale);
  await create({ ...request, Name: "new" });
  assert.deepEqual(
    controller.networks().flatMap(({ name }) => (["old", "new"].includes(name) ? name : [])),
    ["new"],
  );
});
