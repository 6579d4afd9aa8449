import assert from "node:assert/strict";
import { test } from "node:test";
import { ServiceSpec } from "../../../src/api/index.ts";
import {
  addressLeaseTable,
  draftTable,
  leasedIn,
  orderTable,
  pluginTables,
} from "../../../src/cluster/records/plugin-records.ts";
import { parseAddress, parsePrefix } from "../../../src/core/index.ts";
import { gatewayOption, macAddressOption } from "../../../src/network/ipam/index.ts";
import { Services } from "../../../src/services/manager/services.ts";
import { virtualTable } from "../../../src/services/model/records.ts";
import type { ServiceFixture } from "../simulation/service-fixture.ts";
import { create, FakePlugin, remove, unreachable, withIpam } from "./fake-plugin.ts";

const recordsOf = ({ manager }: ServiceFixture) =>
  pluginTables.flatMap(({ keyPrefix }) => [...manager.store.range(keyPrefix)]);

test("allocates overlay subnets, container IPs and service VIPs from an IPAM plugin", async () => {
  const plugin = new FakePlugin();
  plugin.poolData = { [gatewayOption]: "10.77.1.1/24" };
  const fixture = await plugin.fixture(2);
  const id = await create(fixture, withIpam);
  assert.deepEqual(fixture.host(2).node.networks.record(id)?.subnets, [
    {
      family: 4,
      addressSpace: "all",
      subnet: "10.77.1.0/24",
      range: "10.77.1.0/24",
      reserved: { gateway: "10.77.1.1" },
    },
  ]);
  assert.equal(await fixture.run(2, "any", "app"), "10.77.1.100");
  assert.deepEqual(Object.keys(plugin.lastOptions).sort(), [macAddressOption, "site", "weft.request"]);
  assert.equal(await fixture.run(1, "chosen", "app", { ipv4Address: "10.77.1.7" }), "10.77.1.7");
  plugin.allocated.set("10.77.1.8", "a printer");
  await assert.rejects(fixture.run(1, "other", "app", { ipv4Address: "10.77.1.8" }), {
    message: "the company has none",
  });
  plugin.allocated.delete("10.77.1.8");
  await fixture.pass(3);
  assert.equal(
    plugin.calls.filter((call) => call.endsWith("10.77.1.8")).length,
    1,
    "a rejected request is not retried",
  );

  const Container = {
    Command: { Args: ["serve"] },
    Networks: [{ Network: "app", IPv4Address: "10.77.1.9" }],
  };
  await fixture.serve("web", { Replicas: 0, Container });
  const [vip = ""] = virtualTable.list(fixture.manager.store).flatMap(({ vips }) => vips);
  const holds = () => [vip, "10.77.1.9", "10.77.1.7"].map((address) => plugin.allocated.has(address));
  await fixture.pass(13);
  assert.deepEqual(holds(), [true, true, true]);
  await fixture.cluster.during(Services.of(fixture.manager).remove("web"));
  await fixture.pass(8);
  assert.deepEqual(
    holds(),
    [true, true, true],
    "addresses must be kept for a grace period before they are released",
  );
  await fixture.pass(7);
  assert.deepEqual(holds(), [false, false, true]);

  await remove(fixture, id);
  assert.deepEqual([plugin.allocated.size, recordsOf(fixture)], [0, []]);
  assert.deepEqual(plugin.calls.slice(-2), [
    "host1 releaseAddress 10.77.1.1",
    "host1 releasePool 10.77.1.0/24",
  ]);
});

test("leaks no subnets or IP addresses when an IPAM plugin response is lost", async () => {
  const plugin = new FakePlugin();
  const fixture = await plugin.fixture(1);
  const lost = new Set<string>();
  for (let fatal = 1; !lost.has("releasePool"); fatal++) {
    let count = 0;
    plugin.beforeReply = (method) => {
      if (++count !== fatal) return;
      lost.add(method);
      throw unreachable();
    };
    const expected = (error: Error) => void assert.match(error.message, /the plugin has died/);
    const id = await create(fixture, { ...withIpam, driver: "company" }).catch(expected);
    if (id !== undefined) await fixture.run(1, "box", "app").catch(expected);
    if (id !== undefined) await remove(fixture, id);
    await fixture.pass(2.5);
    assert.deepEqual(
      [plugin.allocated.size, plugin.networks.size, recordsOf(fixture)],
      [0, 0, []],
      `call ${fatal}`,
    );
    assert.deepEqual(fixture.host(1).failingJobs(), []);
  }
  assert.equal(lost.size, 6);
  assert.ok(fixture.cluster.log.some((line) => line.includes("plugin response was lost")));
});

for (const method of ["requestPool", "requestAddress", "allocateNetwork"])
  test(`a new leader finishes creating a network after a crash during ${method}`, async () => {
    const plugin = new FakePlugin();
    const fixture = await plugin.fixture(3, 3);
    plugin.beforeReply = async (called) => {
      if (called !== method) return;
      plugin.beforeReply = () => {};
      await fixture.host(1).kill();
      await new Promise(() => {});
    };
    const id = await create(fixture, { ...withIpam, driver: "company" }, 2);
    assert.deepEqual(
      [[...plugin.allocated.keys()], [...plugin.networks.keys()]],
      [["10.77.1.0/24", "10.77.1.100"], [id]],
    );
    assert.equal(await fixture.run(3, "box", "app"), "10.77.1.101");
  });

test("reclaims unused IPs from other nodes when the IPAM plugin runs out of addresses", async () => {
  const plugin = new FakePlugin();
  plugin.lastHost = 103;
  const fixture = await plugin.fixture(2);
  await create(fixture, { ...withIpam, driver: "company" });
  const addresses = [
    await fixture.run(1, "a", "app"),
    await fixture.run(2, "b", "app"),
    await fixture.run(2, "c", "app"),
  ];
  assert.deepEqual(addresses.sort(), ["10.77.1.101", "10.77.1.102", "10.77.1.103"]);
  await assert.rejects(fixture.run(1, "d", "app"), {
    code: "NO_AVAILABLE_ADDRESSES",
    message: /cannot allocate more addresses in 10.77.1.0\/24: the company has none/,
  });
});

for (const needsReplay of [true, false])
  test(`assigns no duplicate IPs after an IPAM plugin ${needsReplay ? "with" : "without"} RequiresRequestReplay loses its state`, async () => {
    const plugin = new FakePlugin();
    plugin.needsReplay = needsReplay;
    const fixture = await plugin.fixture(2);
    await create(fixture, withIpam);
    await fixture.run(1, "a", "app");
    await fixture.pass(10);
    const before = [...plugin.allocated.keys()];
    if (needsReplay) plugin.run++;
    for (const given of before.slice(needsReplay ? 0 : 1)) plugin.allocated.delete(given);
    assert.ok(!before.includes(await fixture.run(2, "b", "app")));
    assert.deepEqual([...plugin.allocated.keys()].slice(0, before.length).sort(), before.sort());
    assert.ok(!plugin.calls.some((call) => call.includes("release")));
    assert.equal(addressLeaseTable.list(fixture.manager.store).length, plugin.allocated.size - 1);
    assert.equal(plugin.calls.includes(`host1 requestAddress ${before[1]}`), needsReplay);
  });

test("rejects and releases a plugin subnet that overlaps one in use", async () => {
  const plugin = new FakePlugin();
  const fixture = await plugin.fixture(1);
  const cases = [
    [
      "10.56.0.0/16",
      "subnet 10.56.0.0/16 from plugin company overlaps network front. Choose a different one with --subnet",
    ],
    [
      "192.0.2.0/24",
      "subnet 192.0.2.0/24 overlaps host subnet 192.0.2.0/24 on node host1. Choose a different subnet, or if a Compose project has it, run docker compose down there",
    ],
  ] as const;
  for (const [subnet, message] of cases)
    await assert.rejects(create(fixture, { ...withIpam, subnets: [{ subnet }] }), { message });
  assert.deepEqual(plugin.calls, []);
  for (const [subnet, message] of cases) {
    plugin.pools = [subnet];
    await assert.rejects(create(fixture, withIpam), { message });
  }
  await assert.rejects(create(fixture, { ...withIpam, ipam: { driver: "nobody", options: {} } }), {
    code: "DRIVER_NOT_FOUND",
  });
  await fixture.pass(5);
  assert.deepEqual([plugin.allocated.size, recordsOf(fixture), fixture.host(1).failingJobs()], [0, [], []]);
});

test("times out when the IPAM plugin hangs, and cleans up the failed requests", async () => {
  const plugin = new FakePlugin();
  const fixture = await plugin.fixture(1);
  const network = await create(fixture, withIpam);
  const { store } = fixture.manager;
  plugin.allocated.set("10.77.1.8", "a printer");
  const order = {
    plugin: "company",
    network,
    subnet: parsePrefix("10.77.1.0/24"),
    chosen: [parseAddress("10.77.1.8")],
    count: 0,
  };
  await store.transact((transaction) => orderTable.put(transaction, "orphan", order));
  await fixture.pass(1);
  assert.equal(orderTable.get(store, "orphan")?.failure?.message, "the company has none");

  plugin.beforeReply = () => new Promise(() => {});
  await assert.rejects(fixture.run(1, "box", "app"), {
    message: /^on the leader host1: plugin company did not respond within 8s/,
  });
  const late = () => fixture.host(1).node.networks.create({ ...withIpam, name: "late" });
  const first = assert.rejects(late(), { message: /plugin company did not respond within 60s/ });
  await fixture.pass(1);
  await assert.rejects(fixture.cluster.during(late()), { code: "NETWORK_EXISTS" });
  await fixture.cluster.during(first);
  assert.deepEqual([orderTable.list(store), draftTable.list(store)], [[], []]);
});

test("keeps a network's subnet allocated when the IPAM plugin hands out the same subnet again", async () => {
  const plugin = new FakePlugin();
  const fixture = await plugin.fixture(1);
  await create(fixture, withIpam);
  plugin.allocated.clear();
  await assert.rejects(create(fixture, { ...withIpam, name: "second" }), {
    message: /already allocated pool 10.77.1.0\/24 to another network/,
  });
  await fixture.pass(3);
  assert.deepEqual([...plugin.allocated.keys()], ["10.77.1.0/24"]);
});

test("stops retrying a request that keeps crashing the plugin", async () => {
  const plugin = new FakePlugin();
  const fixture = await plugin.fixture(1);
  plugin.beforeReply = () => Promise.reject(unreachable());
  await assert.rejects(create(fixture, withIpam), { code: "PLUGIN_UNREACHABLE" });
  assert.deepEqual(fixture.host(1).failingJobs(), ["IPAM plugin company: the plugin has died"]);
  await fixture.pass(20);
  assert.deepEqual([plugin.calls.length, recordsOf(fixture), fixture.host(1).failingJobs()], [4, [], []]);
});

test("registers existing pools again with a stateless IPAM plugin before creating a network", async () => {
  const plugin = new FakePlugin();
  plugin.needsReplay = true;
  const fixture = await plugin.fixture(1);
  await create(fixture, withIpam);
  await fixture.pass(10);
  plugin.allocated.clear();
  await create(fixture, { ...withIpam, name: "second" });
  assert.deepEqual([...plugin.allocated.keys()], ["10.77.1.0/24", "10.77.2.0/24"]);
});

test("rejects a plugin address outside the network's IP range", async () => {
  const fixture = await new FakePlugin().fixture(1);
  await create(fixture, { ...withIpam, subnets: [{ subnet: "10.77.1.0/24", ipRange: "10.77.1.0/26" }] });
  await assert.rejects(fixture.run(1, "box", "app"), {
    message: /which is not an assignable address in 10.77.1.0\/26/,
  });
  await assert.rejects(fixture.cluster.during(fixture.host(1).node.leave({ force: false })), {
    message: /Remove networks app first/,
  });
});

test("a worker cannot bypass the IPAM plugin", async () => {
  const plugin = new FakePlugin();
  const fixture = await plugin.fixture(2);
  const id = await create(fixture, withIpam);
  const assign = (fields: object) =>
    fixture.manager.assignAddresses(fixture.idOf(2), id, {
      Subnet: "10.77.1.0/24",
      Kept: [],
      Chosen: [],
      Count: 0,
      Recall: false,
      Revision: 0,
      ...fields,
    });
  assert.deepEqual((await fixture.cluster.during(assign({ Kept: ["10.77.1.5"] }))).Addresses, []);
});

test("every service in a stack gets a virtual IP even if the IPAM plugin is slow", async () => {
  const plugin = new FakePlugin();
  const fixture = await plugin.fixture(1);
  await create(fixture, withIpam);
  plugin.beforeReply = () => fixture.manager.clock.sleep(4000);
  const Container = { Command: { Args: ["serve"] }, Networks: [{ Network: "app" }] };
  const services = [1, 2, 3, 4, 5, 6].map((number) =>
    ServiceSpec.parse({ Name: `s${number}`, Replicas: 0, Container }),
  );
  await fixture.cluster.during(
    Services.of(fixture.manager).deploy({ name: "s", networks: [], services, prune: false }),
  );
  assert.equal(plugin.calls.length, 1 + services.length);
});

test("ignores an IPAM plugin response if another leader has already handled the request", async () => {
  const plugin = new FakePlugin();
  const fixture = await plugin.fixture(1);
  const network = await create(fixture, withIpam);
  const { store } = fixture.manager;
  plugin.beforeReply = () =>
    store.transact((transaction) => {
      addressLeaseTable.deleteAll(transaction);
      orderTable.delete(transaction, "second");
    });
  const order = { plugin: "company", network, subnet: parsePrefix("10.77.1.0/24"), chosen: [], count: 1 };
  await store.transact((transaction) => {
    for (const key of ["first", "second"]) orderTable.put(transaction, key, order);
  });
  await fixture.pass(1);
  assert.deepEqual([leasedIn(store, network), plugin.calls.length], [[], 2]);
});
