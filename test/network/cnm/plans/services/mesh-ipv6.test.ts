import assert from "node:assert/strict";
import { mock, test } from "node:test";
import { type Id, macFromIpv4, parseAddress, parseIpv4 } from "../../../../../src/core/index.ts";
import { hostNetns, meshTableName } from "../../../../../src/linux/kernel/index.ts";
import type { NetworkOptions } from "../../../../../src/network/cnm/index.ts";
import { meshIpv6Address, overlayOption } from "../../../../../src/network/drivers/index.ts";
import type { Backend } from "../../../../../src/network/load-balancer/index.ts";
import { Policy } from "../../../../../src/network/policy-rules/index.ts";
import { overlayFacts } from "../../../drivers/overlay/overlay-facts.ts";
import { type World, withFakeHost } from "../../world.ts";

const id = (digit: number) => String(digit).repeat(64) as Id; // 64 hexadecimal digits
const network = id(3);
const backend = { service: id(1), weight: 1 };
const service = {
  id: id(1),
  network,
  name: "web",
  aliases: [],
  vips: [parseAddress("10.7.0.200")],
  ports: [{ protocol: "tcp", hostPort: 8080, port: 80 }],
  balance: "round-robin",
} as const;
const prefix = "fd33:3333:3333:3333::";
const [localTask, remoteTask] = [`${prefix}a07:a`, `${prefix}a07:6b`];

function withOverlay(
  work: (world: World) => Promise<void>,
  { mtu = 1500, options = {} }: { readonly mtu?: number; readonly options?: NetworkOptions["options"] } = {},
): Promise<void> {
  const prepared = async (world: World) => {
    await world.controller.createNetwork("overlay", "net", {
      id: network,
      options: { [overlayOption.vni]: "70000", ...options },
      ipam: { subnets: [{ subnet: "10.7.0.0/24" }] },
    });
    await work(world);
    await world.settle();
    assert.deepEqual(await world.controller.drift(), []);
  };
  return withFakeHost(prepared, { overlay: overlayFacts({ mtu }) });
}

async function addLocalTask({ controller }: World, acceptsIpv6: boolean, sysctls = {}) {
  const endpoints = [{ network: { id: network }, ipv4Address: "10.7.0.10" }];
  const [endpoint = assert.fail()] = (
    await controller.createSandbox("task", { endpoints, sysctls })
  ).endpoints();
  await endpoint.setBackend({ ...backend, acceptsIpv6 });
  return endpoint;
}

function putRemoteTask({ controller }: World, fields: Partial<Backend>): Promise<void> {
  const address = parseIpv4("10.7.0.107");
  const endpoint = {
    id: id(7),
    network,
    node: id(2),
    names: ["remote"],
    addresses: [address],
    macAddress: macFromIpv4(address),
    vtep: parseAddress("192.0.2.2"),
    backend: { ...backend, ...fields },
  };
  return controller.updateRemotes([{ kind: "endpoint", endpoint }]);
}

const objectsOf = ({ fakeKernel }: World) => fakeKernel.all().map(({ object }) => object);

/** Lists the addresses that the host translates IPv6 clients to. Empty if they go through the proxy. */
function ipv6Targets(world: World): readonly string[] {
  return objectsOf(world)
    .flatMap((one) => (one.kind === "nft-slots" && one.list.family === "ip6" ? one.list.elements : []))
    .map(({ data }) => String(data).replace(",80", ""))
    .sort();
}

function hasTaskAddress(world: World): boolean {
  return objectsOf(world).some(
    (one) => one.kind === "address" && one.netns !== hostNetns && one.address === `${localTask}/96`,
  );
}

test("derives a unique local address from the network ID and the IPv4 address", () =>
  assert.equal(meshIpv6Address(network, parseAddress("10.7.0.10")), `${localTask}/96`));

for (const [situation, remote, expected] of [
  ["listens on IPv6 too", { acceptsIpv6: true }, [remoteTask, localTask]],
  ["listens only on IPv4", { acceptsIpv6: false }, []],
  ["isn't listening", {}, []],
  ["is starting", { weight: 0, isStarting: true }, [localTask]],
] as const)
  for (const isPublishedFirst of [true, false])
    test(`IPv6 clients are ${expected.length > 0 ? "translated" : "proxied"} if another task ${situation}, with the port published ${isPublishedFirst ? "first" : "last"}`, () =>
      withOverlay(async (world) => {
        if (isPublishedFirst) await world.controller.setServices([service]);
        await addLocalTask(world, true);
        await putRemoteTask(world, remote);
        await world.controller.setServices([service]);
        await world.settle();
        assert.deepEqual(ipv6Targets(world), expected);
        const neighbors = objectsOf(world).flatMap((one) => (one.kind === "neighbor" ? one.address : []));
        assert.equal(
          neighbors.map(String).includes(remoteTask),
          "acceptsIpv6" in remote && remote.acceptsIpv6,
        );
      }));

test("a task has its IPv6 address only while it accepts IPv6, and can't connect out with it", () =>
  withOverlay(async (world) => {
    await world.controller.setServices([service]);
    const endpoint = await addLocalTask(world, false);
    for (const acceptsIpv6 of [false, true, false]) {
      await endpoint.setBackend({ ...backend, acceptsIpv6 });
      await world.settle();
      const refusesOutbound = objectsOf(world).some(
        (one) =>
          one.kind === "nft-table" &&
          one.definition.family === "ip6" &&
          one.definition.table === meshTableName,
      );
      assert.deepEqual([hasTaskAddress(world), refusesOutbound], [acceptsIpv6, acceptsIpv6]);
      assert.equal((await endpoint.info()).ipv6Address, undefined);
    }
  }));

for (const [situation, setup, sysctls] of [
  ["the MTU is too small", { mtu: 1280 }, {}],
  ["the network isolates its containers", { options: { [overlayOption.icc]: "false" } }, {}],
  ["the container has disabled IPv6", {}, { "net.ipv6.conf.all.disable_ipv6": "1" }],
] as const)
  test(`IPv6 clients are proxied if ${situation}`, () =>
    withOverlay(async (world) => {
      await world.controller.setServices([service]);
      const endpoint = await addLocalTask(world, true, sysctls);
      assert.equal(endpoint.record().join?.backend?.acceptsIpv6, false);
      assert.deepEqual([ipv6Targets(world), hasTaskAddress(world)], [[], false]);
    }, setup));

test("IPv6 clients are proxied if the host's firewall would drop them as spoofed", () =>
  withOverlay(async (world) => {
    const chain = {
      family: "inet",
      table: "firewalld",
      chain: "filter_FORWARD",
      filtersReversePath: true,
    } as const;
    mock.method(world.bare.facts, "foreignForwardChains", () => [chain]);
    await world.restart();
    await world.controller.setServices([service]);
    const endpoint = await addLocalTask(world, true);
    assert.equal(endpoint.record().join?.backend?.acceptsIpv6, false);
  }));

test("keeps a default route from router advertisements that appeared after the bridge", () =>
  withOverlay(async (world) => {
    await world.controller.createSandbox("app", { endpoints: [{ network: { id: network } }] });
    world.hand.addUplink("up0");
    mock.method(world.bare.facts, "linksWithAdvertisedRoute", () => ["up0"]);
    await world.controller.setServices([service]);
    const sysctls = objectsOf(world).flatMap((one) =>
      one.kind === "sysctl" ? `${one.key}=${one.value}` : [],
    );
    assert.ok(sysctls.includes("net/ipv6/conf/up0/accept_ra=2"));
  }));

test("an overlay without published ports leaves IPv6 forwarding off", () =>
  withOverlay(async (world) => {
    const forwards = () =>
      objectsOf(world).some(
        (one) => one.kind === "sysctl" && one.key === "net/ipv6/conf/all/forwarding" && one.value === "1",
      );
    await world.controller.createSandbox("app", { endpoints: [{ network: { id: network } }] });
    assert.equal(forwards(), false);
    await world.controller.setServices([service]);
    assert.equal(forwards(), true);
  }));

test("policies cover the mesh's IPv6 addresses of local and remote tasks", () =>
  withOverlay(async (world) => {
    mock.method(world.bare.facts, "sysctl", (key: string) =>
      key.startsWith("net/bridge/") ? "0" : undefined,
    );
    const policy = Policy.parse({ name: "closed", network: "net", select: {}, ingress: [] });
    await world.controller.policies.set({ scope: "global", policies: [policy] });
    await world.controller.setServices([service]);
    await addLocalTask(world, true);
    await putRemoteTask(world, { acceptsIpv6: true });
    const keysOf = (set: string) =>
      objectsOf(world)
        .flatMap((one) =>
          one.kind === "nft-element" && one.set.endsWith(set) ? String(one.element.key) : [],
        )
        .sort();
    assert.deepEqual(keysOf("ingress6"), [remoteTask, localTask]);
    assert.deepEqual(keysOf("protected6"), [`${prefix}/96`]);
  }));
