import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { rmSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { newId, parseAddress, systemRandom } from "../../../../src/core/index.ts";
import { inNetnsAt } from "../../../../src/linux/kernel/index.ts";
import {
  type Endpoint,
  handedOverLink,
  type Network,
  type Sandbox,
} from "../../../../src/network/cnm/index.ts";
import { type TestNetns, withNetns } from "../../../support/netns-fixture.ts";
import { findProgram } from "../../../support/peers/programs.ts";
import { type World, withFakeHost, withLinux } from "../world.ts";

const subnets = [
  { subnet: "10.66.0.0/24", gateway: "10.66.0.1" },
  { subnet: "fd66::/64", gateway: "fd66::1" },
];

/** Mimics how Docker sets up a container's namespace and link. */
class FakeEngine {
  /** Path to the container's namespace. Initially it does not exist. */
  readonly path: string;
  readonly box: TestNetns;
  readonly #world: World;

  constructor(world: World, box: TestNetns) {
    this.#world = world;
    this.box = box;
    this.path = join(world.paths.root, "engines-netns");
  }

  onHost(...args: readonly string[]): string {
    return inNetnsAt(this.#world.hostNetnsPath, () =>
      execFileSync(findProgram("ip"), args, { encoding: "utf8" }),
    );
  }

  async attach(network: Network, ipv6Route: boolean): Promise<[Sandbox, Endpoint]> {
    const endpoints = [{ network, handover: { ipv6Route } }];
    const sandbox = await this.#world.controller.createSandbox("web", {
      netnsPath: this.path,
      handover: true,
      endpoints,
    });
    return [sandbox, sandbox.endpoints()[0] ?? assert.fail()];
  }

  createNetns(): void {
    symlinkSync(this.box.path, this.path);
  }

  takeLink(endpoint: Endpoint, { ipv6 = true } = {}): void {
    const record = endpoint.record();
    this.onHost("link", "set", handedOverLink(record), "netns", this.box.path, "name", "eth0");
    for (const { address } of record.addresses.filter((one) => ipv6 || !one.address.includes(":")))
      this.box.exec(
        "ip",
        "address",
        "add",
        address,
        "dev",
        "eth0",
        ...(address.includes(":") ? ["nodad"] : []),
      );
  }

  returnLink(endpoint: Endpoint): void {
    this.box.exec("ip", "link", "set", "eth0", "down");
    this.box.exec(
      "ip",
      "link",
      "set",
      "eth0",
      "netns",
      this.#world.hostNetnsPath,
      "name",
      handedOverLink(endpoint.record()),
    );
  }
}

function withEngine(work: (world: World, engine: FakeEngine) => Promise<void>): Promise<void> {
  return withNetns(1, ([box]) =>
    withLinux(async (world) => {
      const engine = new FakeEngine(world, box);
      await work(world, engine).finally(() => rmSync(engine.path, { force: true }));
    }),
  );
}

for (const driver of ["bridge", "macvlan"])
  test(`reports no drift while Docker is moving a ${driver} interface into a container`, () =>
    withEngine(async (world, engine) => {
      const { box } = engine;
      world.hand.addUplink("lan0");
      const options = driver === "macvlan" ? { parent: "lan0", "weft.conflict_probe": "false" } : {};
      const network = await world.controller.createNetwork(driver, "app", {
        ipv6: true,
        ipam: { subnets },
        options,
      });
      const before = engine.onHost("-brief", "link").split("\n").length;
      let [sandbox, endpoint] = await engine.attach(network, true);
      const step = async (isComplete: boolean) => {
        assert.deepEqual(await world.controller.drift(), []);
        assert.equal(await sandbox.followEngine(), isComplete);
        assert.deepEqual(await world.controller.repair(), []);
      };
      const tables = () => box.exec("nft", "list", "tables").trim();
      await step(false);
      engine.createNetns();
      await step(false);
      assert.equal(tables(), "table ip weft");
      engine.takeLink(endpoint);
      await step(false);
      box.exec("ip", "link", "set", "eth0", "up");
      await step(true);
      assert.match(
        box.exec("ip", "-6", "route", "show", "default"),
        /^default via fd66::1 dev eth0 .*metric 2048/,
      );
      assert.equal(box.exec("ip", "-4", "route", "show", "default"), "");

      await world.controller.close();
      assert.equal(tables(), "table ip weft"); // or Docker's resolver would deny weft's names
      sandbox = (await world.open()).sandbox("web");
      endpoint = sandbox.endpoints()[0] ?? assert.fail();
      await step(true);
      assert.equal(tables(), "table ip weft");
      assert.match(box.exec("ip", "-brief", "address", "show", "eth0"), /UP +10\.66\.0\.2/);

      await sandbox.releaseInterface(endpoint.id);
      engine.returnLink(endpoint);
      await step(false);
      await sandbox.delete();
      await world.settle();
      assert.deepEqual(
        [engine.onHost("-brief", "link").split("\n").length, tables(), world.events],
        [before, "", []],
      );
    }));

for (const [what, ipv6Route, ipv6] of [
  ["the engine adds it", false, true],
  ["the container has no IPv6", true, false],
] as const)
  test(`weft adds no IPv6 default route if ${what}`, () =>
    withEngine(async (world, engine) => {
      const network = await world.controller.createNetwork("bridge", "app", {
        ipv6: true,
        ipam: { subnets },
      });
      const [sandbox, endpoint] = await engine.attach(network, ipv6Route);
      engine.createNetns();
      engine.takeLink(endpoint, { ipv6 });
      engine.box.exec("ip", "link", "set", "eth0", "up");
      assert.equal(await sandbox.followEngine(), true);
      assert.equal(engine.box.exec("ip", "-6", "route", "show", "default"), "");
      assert.equal((await endpoint.info()).ipv6Address !== undefined, ipv6);
    }));

for (const [occasion, notice] of Object.entries({
  "container start": (sandbox: Sandbox) => sandbox.followEngine(),
  "becoming a backend": (sandbox: Sandbox) =>
    sandbox.endpoints()[0]?.setBackend({ service: newId(systemRandom), weight: 1 }),
}))
  test(`withdraws IPv6 on ${occasion} if Docker disabled it after adding the interface`, () =>
    withEngine(async ({ controller, events }, engine) => {
      const network = await controller.createNetwork("bridge", "app", { ipv6: true, ipam: { subnets } });
      const [sandbox, endpoint] = await engine.attach(network, true);
      engine.createNetns();
      engine.takeLink(endpoint);
      engine.box.exec("ip", "link", "set", "eth0", "up");
      await sandbox.followEngine();
      engine.box.exec("sysctl", "-qw", "net.ipv6.conf.all.disable_ipv6=1");
      await notice(sandbox);
      assert.equal((await endpoint.info()).ipv6Address, undefined);
      assert.deepEqual(endpoint.record().join?.handover, { ipv6Route: false });
      assert.deepEqual([await controller.drift(), events], [[], []]);
    }));

test("installs load balancer rules in stages as Docker creates a container's namespace and interface", () =>
  withEngine(async (world, engine) => {
    const { controller } = world;
    const network = await controller.createNetwork("bridge", "app", { ipv6: true, ipam: { subnets } });
    const [sandbox, endpoint] = await engine.attach(network, false);
    const ports = [{ protocol: "tcp", hostPort: 8080, port: 80 }] as const;
    const vips = [parseAddress("10.66.0.200")];
    const service = newId(systemRandom);
    await controller.setServices([
      { id: service, network: network.id, name: "shop", aliases: [], vips, balance: "round-robin", ports },
    ]);
    await endpoint.setBackend({ service, weight: 1 });
    const tables = async () => {
      await sandbox.followEngine();
      return [...new Set(engine.box.exec("nft", "list", "tables").match(/weft-\w+/g))].sort();
    };
    engine.createNetns();
    assert.deepEqual(await tables(), ["weft-services"]);
    engine.takeLink(endpoint);
    engine.box.exec("ip", "link", "set", "eth0", "up");
    assert.deepEqual(await tables(), ["weft-mesh", "weft-services"]);
    assert.deepEqual(world.events, []);
  }));

test("a container can join a network immediately after leaving its last one", () =>
  withEngine(async (world, engine) => {
    const network = await world.controller.createNetwork("bridge", "app");
    engine.createNetns();
    const [first] = await engine.attach(network, false);
    await first.followEngine();
    await first.delete();
    const [second] = await engine.attach(network, false);
    await second.followEngine();
    await world.settle();
    assert.deepEqual(
      [engine.box.exec("nft", "list", "tables").trim(), await world.controller.drift()],
      ["table ip weft", []],
    );
  }));

test("rejects mixing Docker-managed and weft-managed interfaces in one container", () =>
  withFakeHost(async ({ controller }) => {
    const network = await controller.createNetwork("bridge", "app");
    const engineOwned = await controller.createSandbox("web", { netnsPath: "/run/later", handover: true });
    await assert.rejects(engineOwned.connect(network), /Use docker network connect/);
    const own = await controller.createSandbox("own");
    await assert.rejects(
      own.connect(network, { handover: { ipv6Route: false } }),
      /is not managed by a container engine/,
    );
    await assert.rejects(controller.createSandbox("other", { handover: true }), /requires the path/);
  }));
