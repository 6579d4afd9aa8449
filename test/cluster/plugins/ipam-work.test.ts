import assert from "node:assert/strict";
import { test } from "node:test";
import { ServiceSpec } from "../../../src/api/index.ts";
import {
  addressLeaseTable,
  draftTable,
  leasedIn,
  orderTable,
  pluginTables,
} from "../../../src/cluster/plugins/records.ts";
import { parseAddress, parsePrefix } from "../../../src/core/index.ts";
import { gatewayOption, macAddressOption } from "../../../src/ipam/index.ts";
import { Services } from "../../../src/services/manager/services.ts";
import { virtualTable } from "../../../src/services/records.ts";
import type { ServiceScene } from "../node/service-scene.ts";
import { Company, create, remove, unreachable, withIpam } from "./company.ts";

const recordsOf = ({ manager }: ServiceScene) =>
  pluginTables.flatMap(({ folder }) => [...manager.store.range(folder)]);

test("allocates overlay subnets, addresses and VIPs from an IPAM plugin and releases unused ones", async () => {
  const company = new Company();
  company.poolData = { [gatewayOption]: "10.77.1.1/24" };
  const scene = await company.scene(2);
  const id = await create(scene, withIpam);
  assert.deepEqual(scene.host(2).node.networks.record(id)?.subnets, [
    {
      family: 4,
      addressSpace: "all",
      subnet: "10.77.1.0/24",
      range: "10.77.1.0/24",
      reserved: { gateway: "10.77.1.1" },
    },
  ]);
  assert.equal(await scene.run(2, "any", "app"), "10.77.1.100");
  assert.deepEqual(Object.keys(company.lastOptions).sort(), [macAddressOption, "site", "weft.request"]);
  assert.equal(await scene.run(1, "chosen", "app", { ipv4Address: "10.77.1.7" }), "10.77.1.7");
  company.given.set("10.77.1.8", "a printer");
  await assert.rejects(scene.run(1, "other", "app", { ipv4Address: "10.77.1.8" }), {
    message: "the company has none",
  });
  company.given.delete("10.77.1.8");
  await scene.pass(3);
  assert.equal(
    company.calls.filter((call) => call.endsWith("10.77.1.8")).length,
    1,
    "a rejected request is not retried",
  );

  const Container = {
    Command: { Args: ["serve"] },
    Networks: [{ Network: "app", IPv4Address: "10.77.1.9" }],
  };
  await scene.serve("web", { Replicas: 0, Container });
  const [vip = ""] = virtualTable.list(scene.manager.store).flatMap(({ vips }) => vips);
  const holds = () => [vip, "10.77.1.9", "10.77.1.7"].map((address) => company.given.has(address));
  await scene.pass(13);
  assert.deepEqual(holds(), [true, true, true]);
  await scene.cluster.during(Services.of(scene.manager).remove("web"));
  await scene.pass(8);
  assert.deepEqual(holds(), [true, true, true], "release is delayed in case a manager just requested them");
  await scene.pass(7);
  assert.deepEqual(holds(), [false, false, true]);

  await remove(scene, id);
  assert.deepEqual([company.given.size, recordsOf(scene)], [0, []]);
  assert.deepEqual(company.calls.slice(-2), [
    "host1 releaseAddress 10.77.1.1",
    "host1 releasePool 10.77.1.0/24",
  ]);
});

test("leaks no allocations, whichever plugin response is lost", async () => {
  const company = new Company();
  const scene = await company.scene(1);
  const lost = new Set<string>();
  for (let fatal = 1; !lost.has("releasePool"); fatal++) {
    let count = 0;
    company.beforeAnswer = (method) => {
      if (++count !== fatal) return;
      lost.add(method);
      throw unreachable();
    };
    const expected = (error: Error) => void assert.match(error.message, /the plugin has died/);
    const id = await create(scene, { ...withIpam, driver: "company" }).catch(expected);
    if (id !== undefined) await scene.run(1, "box", "app").catch(expected);
    if (id !== undefined) await remove(scene, id);
    await scene.pass(2.5);
    assert.deepEqual(
      [company.given.size, company.networks.size, recordsOf(scene)],
      [0, 0, []],
      `call ${fatal}`,
    );
    assert.deepEqual(scene.host(1).failingJobs(), []);
  }
  assert.equal(lost.size, 6);
  assert.ok(scene.cluster.log.some((line) => line.includes("a plugin's answer was lost")));
});

for (const method of ["requestPool", "requestAddress", "allocateNetwork"])
  test(`a new leader finishes creating a network after a crash during ${method}`, async () => {
    const company = new Company();
    const scene = await company.scene(3, 3);
    company.beforeAnswer = async (called) => {
      if (called !== method) return;
      company.beforeAnswer = () => {};
      await scene.host(1).kill();
      await new Promise(() => {});
    };
    const id = await create(scene, { ...withIpam, driver: "company" }, 2);
    assert.deepEqual(
      [[...company.given.keys()], [...company.networks.keys()]],
      [["10.77.1.0/24", "10.77.1.100"], [id]],
    );
    assert.equal(await scene.run(3, "box", "app"), "10.77.1.101");
  });

test("reclaims spare addresses when the pool is exhausted, then reports the plugin's error", async () => {
  const company = new Company();
  company.lastHost = 103;
  const scene = await company.scene(2);
  await create(scene, { ...withIpam, driver: "company" });
  const addresses = [
    await scene.run(1, "a", "app"),
    await scene.run(2, "b", "app"),
    await scene.run(2, "c", "app"),
  ];
  assert.deepEqual(addresses.sort(), ["10.77.1.101", "10.77.1.102", "10.77.1.103"]);
  await assert.rejects(scene.run(1, "d", "app"), {
    code: "NO_AVAILABLE_ADDRESSES",
    message: /gives no further address of 10.77.1.0\/24: the company has none/,
  });
});

for (const isForgetful of [true, false])
  test(`allocates no duplicate addresses after a plugin loses its state, ${isForgetful ? "with" : "without"} replay`, async () => {
    const company = new Company();
    company.isForgetful = isForgetful;
    const scene = await company.scene(2);
    await create(scene, withIpam);
    await scene.run(1, "a", "app");
    await scene.pass(10);
    const before = [...company.given.keys()];
    if (isForgetful) company.run++;
    for (const given of before.slice(isForgetful ? 0 : 1)) company.given.delete(given);
    assert.ok(!before.includes(await scene.run(2, "b", "app")));
    assert.deepEqual([...company.given.keys()].slice(0, before.length).sort(), before.sort());
    assert.ok(!company.calls.some((call) => call.includes("release")));
    assert.equal(addressLeaseTable.list(scene.manager.store).length, company.given.size - 1);
    assert.equal(company.calls.includes(`host1 requestAddress ${before[1]}`), isForgetful);
  });

test("rejects and releases a plugin subnet that overlaps one in use", async () => {
  const company = new Company();
  const scene = await company.scene(1);
  const cases = [
    [
      "10.0.0.0/16",
      "subnet 10.0.0.0/16 of plugin company overlaps network front: choose another one with --subnet",
    ],
    [
      "192.0.2.0/24",
      "subnet 192.0.2.0/24 overlaps 192.0.2.0/24, which node host1 is connected to: choose another subnet",
    ],
  ] as const;
  for (const [subnet, message] of cases)
    await assert.rejects(create(scene, { ...withIpam, subnets: [{ subnet }] }), { message });
  assert.deepEqual(company.calls, []);
  for (const [subnet, message] of cases) {
    company.pools = [subnet];
    await assert.rejects(create(scene, withIpam), { message });
  }
  await assert.rejects(create(scene, { ...withIpam, ipam: { driver: "nobody", options: {} } }), {
    code: "DRIVER_NOT_FOUND",
  });
  await scene.pass(5);
  assert.deepEqual([company.given.size, recordsOf(scene), scene.host(1).failingJobs()], [0, [], []]);
});

test("times out on a hung plugin and deletes orphaned failed requests", async () => {
  const company = new Company();
  const scene = await company.scene(1);
  const network = await create(scene, withIpam);
  const { store } = scene.manager;
  company.given.set("10.77.1.8", "a printer");
  const order = {
    plugin: "company",
    network,
    subnet: parsePrefix("10.77.1.0/24"),
    chosen: [parseAddress("10.77.1.8")],
    count: 0,
  };
  await store.transact((transaction) => orderTable.put(transaction, "orphan", order));
  await scene.pass(1);
  assert.equal(orderTable.get(store, "orphan")?.failure?.message, "the company has none");

  company.beforeAnswer = () => new Promise(() => {});
  await assert.rejects(scene.run(1, "box", "app"), {
    message: /^on the leading manager host1: there was no answer from plugin company within 8 s/,
  });
  const late = () => scene.host(1).node.networks.create({ ...withIpam, name: "late" });
  const first = assert.rejects(late(), { message: /no answer from plugin company within 60 s/ });
  await scene.pass(1);
  await assert.rejects(scene.cluster.during(late()), { code: "NETWORK_EXISTS" });
  await scene.cluster.during(first);
  assert.deepEqual([orderTable.list(store), draftTable.list(store)], [[], []]);
});

test("does not release an in-use pool that the plugin returns for a second network", async () => {
  const company = new Company();
  const scene = await company.scene(1);
  await create(scene, withIpam);
  company.given.clear();
  await assert.rejects(create(scene, { ...withIpam, name: "second" }), {
    message: /has given pool 10.77.1.0\/24 to another network/,
  });
  await scene.pass(3);
  assert.deepEqual([...company.given.keys()], ["10.77.1.0/24"]);
});

test("stops retrying a request that keeps crashing the plugin", async () => {
  const company = new Company();
  const scene = await company.scene(1);
  company.beforeAnswer = () => Promise.reject(unreachable());
  await assert.rejects(create(scene, withIpam), { code: "PLUGIN_UNREACHABLE" });
  assert.deepEqual(scene.host(1).failingJobs(), ["IPAM plugin company: the plugin has died"]);
  await scene.pass(20);
  assert.deepEqual([company.calls.length, recordsOf(scene), scene.host(1).failingJobs()], [4, [], []]);
});

test("replays pools to a stateless plugin before creating a network", async () => {
  const company = new Company();
  company.isForgetful = true;
  const scene = await company.scene(1);
  await create(scene, withIpam);
  await scene.pass(10);
  company.given.clear();
  await create(scene, { ...withIpam, name: "second" });
  assert.deepEqual([...company.given.keys()], ["10.77.1.0/24", "10.77.2.0/24"]);
});

test("rejects a plugin address outside the network's IP range", async () => {
  const scene = await new Company().scene(1);
  await create(scene, { ...withIpam, subnets: [{ subnet: "10.77.1.0/24", ipRange: "10.77.1.0/26" }] });
  await assert.rejects(scene.run(1, "box", "app"), {
    message: /which is no address for containers in 10.77.1.0\/26/,
  });
  await assert.rejects(scene.cluster.during(scene.host(1).node.leave({ force: false })), {
    message: /remove the networks app first/,
  });
});

test("a worker cannot bypass the IPAM plugin or starve other nodes by flooding it", async () => {
  const company = new Company();
  const scene = await company.scene(2);
  const id = await create(scene, withIpam);
  const ask = (fields: object) =>
    scene.manager.assignAddresses(scene.idOf(2), id, {
      Subnet: "10.77.1.0/24",
      Kept: [],
      Chosen: [],
      Count: 0,
      Recall: false,
      Revision: 0,
      ...fields,
    });
  assert.deepEqual((await scene.cluster.during(ask({ Kept: ["10.77.1.5"] }))).Addresses, []);

  company.beforeAnswer = () => scene.manager.clock.sleep(100);
  const flood = Promise.allSettled(Array.from({ length: 25 }, () => ask({ Count: 64 })));
  await scene.pass(0.1);
  await scene.run(1, "box", "app");
  assert.ok(company.given.size < 20, `${company.given.size} addresses were allocated first`);
  await scene.cluster.during(flood);
});

test("a stack gets all its VIPs from a slow plugin", async () => {
  const company = new Company();
  const scene = await company.scene(1);
  await create(scene, withIpam);
  company.beforeAnswer = () => scene.manager.clock.sleep(4000);
  const Container = { Command: { Args: ["serve"] }, Networks: [{ Network: "app" }] };
  const services = [1, 2, 3, 4, 5, 6].map((number) =>
    ServiceSpec.parse({ Name: `s${number}`, Replicas: 0, Container }),
  );
  await scene.cluster.during(
    Services.of(scene.manager).deploy({ name: "s", networks: [], services, prune: false }),
  );
  assert.equal(company.calls.length, 1 + services.length);
});

test("the leader discards responses already handled by another leader and skips canceled requests", async () => {
  const company = new Company();
  const scene = await company.scene(1);
  const network = await create(scene, withIpam);
  const { store } = scene.manager;
  company.beforeAnswer = () =>
    store.transact((transaction) => {
      addressLeaseTable.deleteAll(transaction);
      orderTable.delete(transaction, "second");
    });
  const order = { plugin: "company", network, subnet: parsePrefix("10.77.1.0/24"), chosen: [], count: 1 };
  await store.transact((transaction) => {
    for (const key of ["first", "second"]) orderTable.put(transaction, key, order);
  });
  await scene.pass(1);
  assert.deepEqual([leasedIn(store, network), company.calls.length], [[], 2]);
});
