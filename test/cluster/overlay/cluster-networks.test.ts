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

test("a swarm-scoped macvlan network uses per-node parents and central IPAM, and has no VIPs", async () => {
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
    message: /no virtual IP on macvlan network lan/,
  });
  const Ports = [{ Published: 80, Target: 80 }];
  await assert.rejects(fixture.serve("ports", { Container, Ports }), {
    message: /macvlan network lan publishes no ports/,
  });
  await fixture.serve("both", {
    Replicas: 0,
    Ports,
    Container: { ...Container, Networks: [{ Network: "lan" }, { Network: "front", GwPriority: 1 }] },
  });
});

test("a node reports a missing config-only network consistently and can still remove the network", async () => {
  const fixture = await ServiceFixture.create(2);
  const { networks, create } = networksOn(fixture, 1);
  const reason =
    'configuration network "wire" does not exist: create it on this node, such as by weft network create --config-only -o parent=eth0 wire';
  const message = `network lan is not on this node: ${reason}`;
  assert.deepEqual((await create(lan)).Warnings, [message]);
  assert.deepEqual(
    networks.networks({ driver: ["macvlan"] }).map(({ Absent }) => Absent),
    [reason],
  );
  assert.equal((await networks.network("lan", { verbose: false })).Absent, reason);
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
    [{ Driver: "bridge" }, /a bridge network stays on its host/],
    [{ Driver: "null" }, /a null network stays on its host/],
    [{ Driver: "overlay", Scope: "local" }, /an overlay network is for the whole cluster/],
    [{ Driver: "overlay" }, /an overlay network cannot have --config-from/],
    [{ ConfigFrom: "front" }, /network front is no configuration network/],
    [{ IPAM: { Config: [{ Subnet: "10.0.0.0/16" }] } }, /subnet 10.0.0.0\/16 overlaps network front/],
    [{ EnableIPv4: false }, /a network of the whole cluster cannot have --ipv4=false/],
    [{ IPAM: { Driver: "null" } }, /cannot have --ipam-driver null/],
    [{ IPAM: { Options: { a: "b" } } }, /cannot have --ipam-opt without --ipam-driver/],
    [{ ConfigFrom: "" }, /network lan would not reach the other nodes/],
    [{ ConfigFrom: "", IPAM: undefined }, /needs the IPv4 subnet of the physical network/],
    [{ EnableIPv6: true }, /needs the IPv6 subnet of the physical network/],
    [{ Options: { mode: "l2" } }, /unknown option "mode"/],
    [
      other({ Gateway: "192.0.2.253" }),
      /configuration network wire has gateway 192.0.2.254, and the cluster's network has not/,
    ],
    [other({ Subnet: "192.0.2.0/23" }), /configuration network wire has subnet 192.0.2.0\/24, and/],
  ];
  for (const [fields, message] of cases)
    await assert.rejects(networksOn(fixture, 1).create({ ...lan, ...fields }), { message });
  assert.deepEqual(
    fixture.manager.networks().map(({ name }) => name),
    ["front"],
  );
});

test("a global-scope driver creates a cluster-wide network without --scope", async () => {
  const fixture = await new FakePlugin().scene(1);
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
