import assert from "node:assert/strict";
import { mock, test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { serviceOwner } from "../../../src/cnm/context.ts";
import type { RemoteNews, RemoteRecord } from "../../../src/cnm/index.ts";
import { addressPart, type Id, macFromIpv4, parseAddress, parseIpv4 } from "../../../src/core/index.ts";
import { type Announcement, announcementType, overlayOption } from "../../../src/drivers/index.ts";
import { hostNetns, takenPortsTableName } from "../../../src/kernel/index.ts";
import { Reconciler } from "../../../src/reconciler/index.ts";
import { overlayFacts } from "../../drivers/overlay/overlay-facts.ts";
import { turnsDuring } from "../../event-loop-turns.ts";
import { onBoth, type World, withLinux, withTwin } from "../world.ts";

const id = (digit: number) => digit.toString(16).padStart(64, "0") as Id; // 64 hexadecimal digits

/** Returns the news of an endpoint with the address 10.7.0.N on the host 192.0.2.HOST. */
function told(
  network: Id,
  number: number,
  host: number,
  name: string,
  more: Partial<RemoteRecord> = {},
): RemoteNews {
  const address = parseAddress(`10.7.0.${number}`);
  const endpoint = {
    id: id(number + 16 * host),
    network,
    node: id(host),
    names: [name],
    addresses: [address],
    macAddress: macFromIpv4(parseIpv4(`10.7.0.${number}`)),
    vtep: parseAddress(`192.0.2.${host}`),
    ...more,
  };
  return { news: "endpoint", endpoint };
}

/** Returns where the host's tunnels lead, and the names that its sandboxes find, as `NAME: ADDRESS`. */
async function known(world: World) {
  const found = await world.bare.kernel.read({ namespaces: [hostNetns], lookUp: [] });
  const tunnels = found.flatMap(({ object }) =>
    object.kind === "fdb" && object.destination !== undefined ? [`${object.mac} ${object.destination}`] : [],
  );
  const names = world.held.all.flatMap(({ type, spec }) => {
    const { names = [], addresses = [] } = spec as Partial<Announcement>;
    return type === "dns-name" ? [`${names[0]}: ${addresses}`] : [];
  });
  return { tunnels: tunnels.sort(), names: names.sort() };
}

onBoth(
  "a host reaches endpoints on other hosts, and finds them by name, while it has an endpoint of the network itself",
  async (world) => {
    const { controller } = world;
    const network = await controller.createNetwork("overlay", "net", {
      options: { [overlayOption.vni]: "70000" },
      ipam: { subnets: [{ subnet: "10.7.0.0/24" }] },
    });
    await controller.hear([told(network.id, 5, 2, "web"), told(network.id, 6, 3, "db")]);
    assert.deepEqual(await known(world), { tunnels: [], names: [] });

    const endpoints = [{ network, ipv4Address: "10.7.0.9" }];
    const box = await controller.createSandbox("box", { endpoints });
    const web = "02:42:0a:07:00:05 192.0.2.2";
    const db = "02:42:0a:07:00:06 192.0.2.3";
    const all = { tunnels: [web, db], names: ["box: 10.7.0.9", "db: 10.7.0.6", "web: 10.7.0.5"] };
    assert.deepEqual(await known(world), all);

    // Its host does not answer: the endpoint may be alive.
    const unheard = controller
      .networks()
      .flatMap((one) => controller.remotes(one.id))
      .filter((one) => one.id === id(6 + 16 * 3));
    await controller.hear(unheard.map((one) => ({ news: "endpoint", endpoint: { ...one, silent: true } })));
    assert.deepEqual(await known(world), { ...all, names: ["box: 10.7.0.9", "web: 10.7.0.5"] });

    const again = await world.restart();
    assert.deepEqual(await known(world), { ...all, names: ["box: 10.7.0.9", "web: 10.7.0.5"] });

    // An address that is in use on another host before its former endpoint's end is heard.
    await again.hear([told(network.id, 5, 3, "new")]);
    await again.hear([{ news: "end", id: id(5 + 16 * 2) }]);
    assert.deepEqual(await known(world), {
      tunnels: ["02:42:0a:07:00:05 192.0.2.3", db],
      names: ["box: 10.7.0.9", "new: 10.7.0.5"],
    });

    const other = await again.createSandbox("other", { endpoints: [{ network, ipv4Address: "10.7.0.5" }] });
    assert.deepEqual(await known(world), { tunnels: [db], names: ["box: 10.7.0.9", "other: 10.7.0.5"] });
    await again.hear([told(network.id, 5, 3, "new")]);
    assert.deepEqual((await known(world)).tunnels, [db], "the address is in use here");

    await again.sandbox(box.id).delete();
    await other.delete();
    await world.settle();
    assert.deepEqual(await known(world), { tunnels: [], names: [] });
  },
  { overlay: overlayFacts() },
);

const lies: Readonly<Record<string, Partial<RemoteRecord>>> = {
  "a tunnel address of the other family": { vtep: parseAddress("fd18::3") },
  "an IPv6 address in a network without IPv6": { addresses: [parseAddress("fd07::6")] },
  "an id that is too long for the store": { id: "f".repeat(600) as Id }, // as a hostile host would send it
};

for (const [lie, fields] of Object.entries(lies))
  test(`a remote endpoint with ${lie} hinders no join, no port of the mesh, no restart and no other endpoint`, () =>
    withLinux(
      async (world) => {
        const { id: network } = await world.controller.createNetwork("overlay", "net", {
          options: { [overlayOption.vni]: "70000" },
          ipam: { subnets: [{ subnet: "10.7.0.0/24" }] },
        });
        await world.controller.hear([
          told(network, 5, 2, "web"),
          told(network, 6, 3, "liar", fields),
          told(network, 7, 2, "db"),
        ]);
        const assertHonest = async () => {
          const { tunnels, names } = await known(world);
          assert.ok(names.includes("web: 10.7.0.5") && names.includes("db: 10.7.0.7"), names.join());
          assert.equal(tunnels.filter((tunnel) => tunnel.endsWith(" 192.0.2.2")).length, 2);
        };
        const run = (name: string, ipv4Address: string) =>
          world.controller.createSandbox(name, { endpoints: [{ network: { id: network }, ipv4Address }] });

        const first = await run("first", "10.7.0.9");
        await assertHonest();
        assert.equal(world.events.length, 1, "the endpoint is reported once");
        await first.delete();
        await world.settle();

        const ports = [{ protocol: "tcp", hostPort: 8080, port: 80 }] as const;
        const service = {
          id: id(1),
          network,
          name: "api",
          aliases: [],
          vips: [parseAddress("10.7.0.200")],
          ports,
        };
        assert.deepEqual(await world.controller.setServices([{ ...service, balance: "client" }]), []);
        await assertHonest();

        await world.restart();
        await run("second", "10.7.0.10");
        await assertHonest();
      },
      { overlay: overlayFacts() },
    ));

/** Runs `work` on a host with an overlay network, which has the service `id(1)`. */
function withService(work: (world: World, network: Id) => Promise<void>): Promise<void> {
  const prepared = async (world: World) => {
    const { id: network } = await world.controller.createNetwork("overlay", "net", {
      options: { [overlayOption.vni]: "70000" },
      ipam: { subnets: [{ subnet: "10.7.0.0/24" }] },
    });
    const vips = [parseAddress("10.7.0.200")];
    await world.controller.setServices([
      { id: id(1), network, name: "api", aliases: [], vips, ports: [], balance: "client" },
    ]);
    await work(world, network);
  };
  return withTwin(prepared, { overlay: overlayFacts() });
}

test("the other hosts hear of a host's first endpoint only when its answers find their way back", () =>
  withService(async ({ controller, held, twin }, network) => {
    await controller.hear([told(network, 5, 2, "asker")]);
    const hadWayBack: boolean[] = [];
    held.onAcquire = ({ type }) => {
      if (type === announcementType) hadWayBack.push(twin.all().some(({ object }) => object.kind === "fdb"));
    };
    await controller.createSandbox("box", { endpoints: [{ network: { id: network } }] });
    assert.deepEqual(hadWayBack, [true, true], "the host's own address, and the endpoint");
  }));

test("many tasks reach many sandboxes in slices, also while the tasks and the sandboxes change", () =>
  withService(async (world, network) => {
    const { controller } = world;
    const run = (i: number) =>
      controller.createSandbox(`box${i}`, { endpoints: [{ network: { id: network } }] });
    for (let i = 0; i < 29; i++) await run(i);
    const last = await run(29);
    const tasks = (from: number, weight: number) =>
      Array.from({ length: 25 }, (_, i) =>
        told(network, from + i, 2, `task${from + i}`, { backend: { service: id(1), weight } }),
      );
    assert.ok((await turnsDuring(() => controller.hear(tasks(100, 1)))) >= 14, "two sandboxes make a slice");

    const changed = controller.hear([...tasks(100, 0), ...tasks(150, 1)]);
    for (let turn = 0; turn < 3; turn++) await setImmediate(); // the slices have begun
    await Promise.all([
      changed,
      ...last.endpoints().map((endpoint) => endpoint.delete({ force: true })),
      run(30),
    ]);
    await world.settle();
    const slots = world.twin
      .all()
      .flatMap(({ object }) =>
        object.kind === "nft-element" && object.set === "slots" ? [String(object.element.data)] : [],
      );
    assert.deepEqual(
      slots.map((address) => Number(address.split(".")[3]) >= 150),
      Array(30).fill(true),
    );
    assert.deepEqual([await controller.drift(), world.events], [[], []]);
  }));

for (const [vips, rounds] of [
  [[parseAddress("10.7.0.200")], 2],
  [[], 0],
] as const)
  test(`tasks that come in a row change a sandbox ${rounds} times, if their service has ${vips.length} VIPs`, () =>
    withService(async (world, network) => {
      const { controller } = world;
      await controller.setServices([
        { id: id(1), network, name: "api", aliases: [], vips, ports: [], balance: "client" },
      ]);
      const box = await controller.createSandbox("box", { endpoints: [{ network: { id: network } }] });
      const backend = { service: id(1), weight: 1 };
      const changes = mock.method(Reconciler.prototype, "takeDown");
      await Promise.all(
        Array.from({ length: 10 }, (_, i) =>
          controller.hear([told(network, 100 + i, 2, `task${i}`, { backend })]),
        ),
      );
      changes.mock.restore();
      const owner = serviceOwner(id(1), box.endpoints()[0]?.id);
      assert.equal(changes.mock.calls.filter(({ arguments: [wanted] }) => wanted?.has(owner)).length, rounds);
      assert.deepEqual(await controller.drift(), []);
    }));

for (const change of ["comes", "leaves", "is deleted"] as const)
  test(`a container joins a network while the sandboxes there still follow a task that ${change}, but not with its address`, () =>
    withService(async ({ controller }, network) => {
      const run = (i: number) =>
        controller.createSandbox(`box${i}`, { endpoints: [{ network: { id: network } }] });
      const backend = { service: id(1), weight: 1 };
      const task = await run(0);
      const [endpoint = assert.fail()] = task.endpoints();
      if (change !== "comes") await endpoint.setBackend(backend);
      for (let i = 1; i < 40; i++) await run(i);
      await controller.hear(
        Array.from({ length: 100 }, (_, i) => told(network, 100 + i, 2, `task${i}`, { backend })),
      );
      const changes = {
        comes: () => endpoint.setBackend(backend),
        leaves: () => endpoint.leave(),
        "is deleted": () => task.delete(),
      };
      const ipv4Address = addressPart(endpoint.record().addresses[0]?.address ?? assert.fail());
      const ended: string[] = [];
      const changed = changes[change]().then(() => ended.push("task"));
      await setImmediate(); // the change has the network's lock
      await run(40);
      ended.push("container");
      if (change === "leaves") await endpoint.delete();
      const heir = controller.createSandbox("heir", {
        endpoints: [{ network: { id: network }, ipv4Address }],
      });
      await heir.then(
        () => ended.push("heir"),
        (error: unknown) => assert.match(String(error), /in use|already/),
      );
      await changed;
      await controller.idle();
      assert.deepEqual([ended.slice(0, 2), await controller.drift()], [["container", "task"], []]);
    }));

test("the death of many tasks at once plans their service twice, not once for each task", () =>
  withService(async (world, network) => {
    const { controller } = world;
    await controller.createSandbox("box", { endpoints: [{ network: { id: network } }] });
    const backend = { service: id(1), weight: 1 };
    const tasks = (more: Partial<RemoteRecord>) =>
      Array.from({ length: 20 }, (_, i) => told(network, 100 + i, 2, `task${i}`, { backend, ...more }));
    await controller.hear([told(network, 50, 3, "healthy", { backend }), ...tasks({})]);
    const changes = mock.method(Reconciler.prototype, "takeDown");
    await controller.hear(tasks({ silent: true }));
    await world.settle();
    changes.mock.restore();
    assert.equal(
      changes.mock.callCount(),
      4,
      "the host and the sandbox, before and after the search for flows",
    );
  }));

test("a task with a dead task's address gets no connections until every deletion of stale flows has ended", () =>
  withService(async (world, network) => {
    const { controller, twin } = world;
    const vips = [parseAddress("10.7.0.200")];
    await controller.setServices([
      { id: id(1), network, name: "api", aliases: [], vips, ports: [], balance: "round-robin" },
    ]);
    await controller.createSandbox("box", { endpoints: [{ network: { id: network } }] });
    const backend = { service: id(1), weight: 1 };
    const isTarget = () =>
      twin
        .all()
        .some(({ object }) => object.kind === "nft-element" && String(object.element.data) === "10.7.0.5");
    await controller.hear([
      told(network, 4, 2, "healthy", { backend }),
      told(network, 5, 2, "first", { backend }),
    ]);
    assert.equal(isTarget(), true);

    const deletions: (() => void)[] = [];
    const effects = mock.method(
      Reconciler.prototype,
      "runEffects",
      () => new Promise<void>((end) => deletions.push(end)),
    );
    for (const host of [2, 3]) {
      await controller.hear([{ news: "end", id: id(5 + 16 * host) }]);
      await controller.hear([told(network, 5, host + 1, "successor", { backend })]);
    }
    deletions.shift()?.();
    await setImmediate();
    await controller.hear([told(network, 6, 2, "other", { backend })]); // plans the service again
    const wasTarget = isTarget();
    effects.mock.restore();
    deletions.shift()?.();
    await world.settle();
    assert.deepEqual([wasTarget, isTarget()], [false, true]);
  }));

test("a service gets a new plan when it takes back a port that another program had", () =>
  withService(async (world, network) => {
    const ports = [{ protocol: "tcp", hostPort: 8080, port: 80 }] as const;
    const vips = [parseAddress("10.7.0.200")];
    const service = { id: id(1), network, name: "api", aliases: [], vips, ports, balance: "client" } as const;
    const isRefused = () =>
      world.twin
        .all()
        .some(({ object }) => object.kind === "nft-element" && object.table === takenPortsTableName);
    await world.controller.setServices([service]);
    await world.settle();
    await world.kill(() => world.hand.takePort(8080));
    assert.equal((await world.controller.setServices([service])).length, 1);
    assert.equal(isRefused(), true);

    world.hand.giveUpPort(8080);
    assert.deepEqual(await world.controller.setServices([service]), []);
    await world.settle();
    assert.equal(isRefused(), false);
  }));
