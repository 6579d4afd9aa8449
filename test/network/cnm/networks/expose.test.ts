import assert from "node:assert/strict";
import { test } from "node:test";
import { parseIpv4 } from "../../../../src/core/index.ts";
import { hostNetns, openUdpAndTcp, sys } from "../../../../src/linux/kernel/index.ts";
import type { Network } from "../../../../src/network/cnm/index.ts";
import { overlayOption } from "../../../../src/network/drivers/index.ts";
import { setWeight, webOn } from "../../../e2e/services/vip-fixture.ts";
import { overlayFacts } from "../../drivers/overlay/overlay-facts.ts";
import { dumpState } from "../records/state-dump.ts";
import { onBoth, type World, withFakeHost, withLinux } from "../world.ts";

const ipam = { subnets: [{ subnet: "10.88.0.0/24" }, { subnet: "fd88::/64" }] };
const inCluster = { overlay: overlayFacts() };

function createOverlay({ controller }: World): Promise<Network> {
  return controller.createNetwork("overlay", "app", {
    ipv6: true,
    ipam,
    options: { [overlayOption.vni]: "70000" },
  });
}

async function linesWith(world: World, pattern: RegExp): Promise<readonly string[]> {
  await world.settle();
  return (await dumpState(world)).filter((line) => pattern.test(line));
}

const hostState = /weft-dns|weft-exposed|of host/;

onBoth("runs the host resolver while any network is exposed, even across a restart", async (world) => {
  await world.controller.createNetwork("bridge", "one");
  await world.controller.createNetwork("bridge", "two", { internal: true });
  const before = await linesWith(world, /./);
  for (const name of ["one", "two", "two"]) await world.controller.network(name).expose();
  const exposed = [
    "address weft-dns 169.254.255.77/32",
    "held listener of host",
    "held view of host: one two",
  ];
  const shown = /^(address weft-dns|held .* host|journal .*weft-dns)/;
  assert.deepEqual(await linesWith(world, shown), exposed);
  assert.deepEqual(await world.controller.drift(), []);
  await world.restart();
  assert.equal((await linesWith(world, shown)).length, exposed.length);
  assert.deepEqual(await world.controller.drift(), []);

  await world.controller.network("one").unexpose();
  assert.deepEqual(await linesWith(world, /view of host/), ["held view of host: two"]);
  await world.controller.network("two").unexpose();
  assert.deepEqual(await linesWith(world, /./), before);
  assert.deepEqual(world.events, []);
});

test("the host's load balancer rules track a service's tasks on a network exposed to the host", () =>
  withFakeHost(async (world) => {
    const { controller } = world;
    const network = await createOverlay(world);
    await controller.setServices([webOn(network)]);
    await controller.createSandbox("a", {
      endpoints: [{ network, ipv4Address: "10.88.0.11", ipv6Address: "fd88::11" }],
    });
    await setWeight(world, "a", 1);
    const slots = () => linesWith(world, /^nft slots/);
    assert.deepEqual(await slots(), []);
    await network.expose();
    assert.deepEqual(await slots(), [
      'nft slots 10.88.0.200 . 0 -> ["10.88.0.11"]',
      'nft slots fd88::200 . 0 -> ["fd88::11"]',
    ]);
    await controller.sandbox("a").delete();
    assert.deepEqual(await slots(), []);
    assert.equal((await linesWith(world, /^nft services .*no-task/)).length, 2);
    const flushed = world.fakeKernel.effects.flatMap(
      (one) => (one.effect === "delete-flows" && one.netns === hostNetns && one.originalAddress) || [],
    );
    assert.deepEqual(flushed, ["10.88.0.200", "fd88::200"]);
    await network.unexpose();
    assert.deepEqual(await linesWith(world, hostState), []);
  }, inCluster));

test("keeps an overlay network's bridge as long as the host needs access to the network", () =>
  withFakeHost(async (world) => {
    const { controller } = world;
    const network = await createOverlay(world);
    const published = [
      { ...webOn(network), ports: [{ protocol: "tcp", hostPort: 8080, port: 80 }] },
    ] as const;
    const isOnHost = async () => (await linesWith(world, /^link br-app/)).length > 0;
    await network.expose();
    await controller.setServices([]);
    assert.ok(await isOnHost());
    await controller.setServices(published);
    await assert.rejects(network.delete(), /in use by a service's published ports/);
    await network.unexpose();
    assert.ok(await isOnHost());
    await controller.setServices([]);
    assert.ok(!(await isOnHost()));
    await network.expose();
    await network.unexpose();
    assert.ok(!(await isOnHost()));
  }, inCluster));

test("deleting a network exposed to the host removes its interfaces, addresses and rules", () =>
  withFakeHost(async (world) => {
    const before = await linesWith(world, /^(link|nft|address|held (?!names))/);
    const network = await createOverlay(world);
    await world.controller.setServices([webOn(network)]);
    await network.expose();
    await network.delete();
    assert.deepEqual(await linesWith(world, /^(link|nft|address|held (?!names))/), before);
  }, inCluster));

test("explains why a network cannot be exposed to the host", () =>
  withFakeHost(async (world) => {
    const { controller } = world;
    const options = { "com.docker.network.bridge.gateway_mode_ipv4": "isolated" };
    const isolatedV6 = {
      internal: true,
      ipv6: true,
      options: { "com.docker.network.bridge.gateway_mode_ipv6": "isolated" },
    };
    for (const [driver, name, settings, code, message] of [
      ["null", "nothing", {}, "NETWORK_UNREACHABLE", /the null driver does not support access from the host/],
      ["bridge", "settings", { configOnly: true }, "NETWORK_UNREACHABLE", /config-only network/],
      ["bridge", "isolated", { internal: true, options }, "NETWORK_UNREACHABLE", /no IPv4 address on bridge/],
      [
        "bridge",
        "six",
        { internal: true, ipv6: true, ipam, options },
        "NETWORK_UNREACHABLE",
        /no IPv4 address/,
      ],
      ["bridge", "four", isolatedV6, "NETWORK_UNREACHABLE", /no IPv6 address/],
      ["bridge", "a".repeat(64), {}, "INVALID_NAME", /1 to 63 characters/],
    ] as const) {
      const network = await controller.createNetwork(driver, name, settings);
      await assert.rejects(network.expose(), { code, message });
    }
    assert.deepEqual(await linesWith(world, hostState), []);
  }));

test("exposing a network to the host fails cleanly if weft's DNS port is in use", () =>
  withLinux(async (world) => {
    const network = await createOverlay(world);
    const before = await linesWith(world, /./);
    const sockets = openUdpAndTcp(world.hostNetnsPath, parseIpv4("0.0.0.0"), 153);
    try {
      await assert.rejects(network.expose(), { code: "PORT_IN_USE", message: /on 127\.0\.0\.77:153/ });
    } finally {
      for (const fd of Object.values(sockets)) sys.close(fd);
    }
    assert.deepEqual(await linesWith(world, /./), before);
    assert.equal((await world.restart()).network("app").info().exposed, undefined);
  }, inCluster));

test("a published service port cannot take over weft's host DNS port during a restart", () =>
  withLinux(async (world) => {
    const network = await createOverlay(world);
    await network.expose();
    const ports = [{ protocol: "udp", hostPort: 153, port: 53 }] as const;
    assert.equal((await world.controller.setServices([{ ...webOn(network), ports }])).length, 1);
    await world.restart();
    assert.deepEqual(await linesWith(world, /listener of host/), ["held listener of host"]);
    await world.controller.setServices([]);
  }, inCluster));

test("weft's host DNS server starts once another process frees its port", () =>
  withLinux(async (world) => {
    await (await world.controller.createNetwork("bridge", "app")).expose();
    let fds: readonly number[] = [];
    await world.kill(() => {
      fds = Object.values(openUdpAndTcp(world.hostNetnsPath, parseIpv4("0.0.0.0"), 153));
    });
    const network = world.controller.network("app");
    await assert.rejects(network.ensureExposed(), { code: "PORT_IN_USE" });
    for (const fd of fds) sys.close(fd);
    await network.ensureExposed();
    assert.deepEqual(await linesWith(world, /listener of host/), ["held listener of host"]);
  }));

test("brings up both ends of the systemd-resolved veth so that it has carrier", () =>
  withFakeHost(async (world) => {
    await (await world.controller.createNetwork("bridge", "app")).expose();
    const up = world.fakeKernel.all().flatMap(({ object }) => (object.kind === "up" ? object.link : []));
    assert.deepEqual(up.filter((link) => link.startsWith("weft-dns")).sort(), ["weft-dns", "weft-dns-peer"]);
  }));
