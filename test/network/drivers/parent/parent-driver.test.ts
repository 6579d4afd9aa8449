import assert from "node:assert/strict";
import { test } from "node:test";
import { isWeftError, parseInterfaceAddress, parseMac, parsePrefix } from "../../../../src/core/index.ts";
import type { KernelObject } from "../../../../src/linux/kernel/index.ts";
import type { Wanted } from "../../../../src/linux/reconciler/index.ts";
import {
  type DriverEndpoint,
  type DriverNetwork,
  type DriverPool,
  IpvlanDriver,
  MacvlanDriver,
  type ParentFacts,
} from "../../../../src/network/drivers/index.ts";
import { idOf } from "../../cnm/samples.ts";
import { hostLink, parentFacts } from "./parent-facts.ts";

const pool = (prefix: string, gateway?: string): DriverPool => ({
  family: prefix.includes(":") ? 6 : 4,
  pool: parsePrefix(prefix),
  gateway: gateway === undefined ? undefined : parseInterfaceAddress(gateway),
  auxAddresses: {},
});
const v4 = pool("192.0.2.0/24");
const v6 = pool("2001:db8::/64");

const facts = parentFacts({ links: [hostLink("eth0"), hostLink("eth1", { mtu: 9000 })] });
const drivers = {
  macvlan: (given: ParentFacts) => new MacvlanDriver(given),
  ipvlan: (given: ParentFacts) => new IpvlanDriver(given),
} as const;

interface Overrides extends Partial<Omit<DriverNetwork, "driverState">> {
  readonly driver?: keyof typeof drivers;
}

async function create({ driver: name = "macvlan", ...more }: Overrides, given = facts) {
  const driver = drivers[name](given);
  const options = { parent: "eth0", ...more.options };
  const request = { id: idOf("net"), name: "net", internal: false, ipv4: true, ipv6: false, pools: [v4] };
  const network = { ...request, ...more, options };
  return { driver, network: { ...network, driverState: await driver.createNetwork(network) } };
}

/** Returns an endpoint with an address in the first subnet of each family. */
function endpointOf({ pools }: Pick<DriverNetwork, "pools">, mac = true): DriverEndpoint {
  const families = new Set(pools.map(({ family }) => family));
  return {
    id: idOf("e1"),
    name: "e1",
    options: {},
    addresses: [
      ...(families.has(4) ? [parseInterfaceAddress("192.0.2.7/24")] : []),
      ...(families.has(6) ? [parseInterfaceAddress("2001:db8::7/64")] : []),
    ],
    macAddress: mac ? parseMac("02:00:00:00:00:07") : undefined,
  };
}

/** Formats an endpoint's plan as one short line per object. */
function lines(plan: readonly Wanted[]): string[] {
  return plan.map(({ object, effects = [] }) => {
    if (object.kind === "resource") return object.id;
    const actions = effects.map(
      (effect) => `${effect.effect} ${effect.effect === "announce" ? (effect.mac ?? "its own") : ""}`,
    );
    return [line(object), ...actions].join(", ");
  });
}

function line(object: KernelObject): string {
  switch (object.kind) {
    case "link": {
      const { spec, mtu, mac } = object;
      const fields = Object.values(spec).join(" ");
      return `${object.name}: ${fields}, mtu ${mtu}${mac === undefined ? "" : `, ${mac}`}`;
    }
    case "address":
      return object.address;
    case "sysctl":
      return `${object.key.replace("net/ipv6/conf/eth0/", "")} = ${object.value}`;
    default:
      return object.kind;
  }
}

async function endpointLines(request: Overrides, given = facts): Promise<readonly string[]> {
  const { driver, network } = await create(request, given);
  const join = { sandboxId: idOf("c1"), netns: "/n/c1", ifname: "eth0", publishes: true };
  return lines(driver.planEndpoint(network, endpointOf(network, !driver.assignsMac(network)), join));
}

const mac = "02:00:00:00:00:07";
const own = `eth0: macvlan eth0 bridge, mtu 1500, ${mac}`;
const both = { ipv6: true, pools: [v4, v6] };
const withGateway = { ipv6: true, pools: [v4, pool("2001:db8::/64", "2001:db8::1/64")] };
const dual = ["192.0.2.7/24", "2001:db8::7/64"];
const advertised = ["disable_ipv6 = 0", "accept_ra = 1", "autoconf = 0", "ra_defrtr_metric = 2048"];
const ignoreRa = ["disable_ipv6 = 0", "accept_ra = 0"];
const ipvlan = (mode: string, more: Overrides = {}): Overrides => ({
  driver: "ipvlan",
  ...more,
  options: { ipvlan_mode: mode, ...more.options },
});

const plans: readonly (readonly [string, Overrides, readonly string[]])[] = [
  [
    "a macvlan endpoint has its own MAC address and announces itself",
    {},
    [own, "disable_ipv6 = 1", "192.0.2.7/24", `up, announce ${mac}`],
  ],
  [
    "a macvlan endpoint accepts router advertisements if no IPv6 gateway is configured",
    both,
    [own, ...advertised, ...dual, `up, announce ${mac}`],
  ],
  [
    "a macvlan endpoint ignores router advertisements if an IPv6 gateway is configured",
    withGateway,
    [own, ...ignoreRa, ...dual, `up, announce ${mac}`],
  ],
  [
    "a macvlan endpoint on an internal network ignores router advertisements",
    { ...both, internal: true },
    [own, ...ignoreRa, ...dual, `up, announce ${mac}`],
  ],
  [
    "a macvlan endpoint honors private mode and a smaller MTU",
    { options: { macvlan_mode: "private", "com.docker.network.driver.mtu": "1400" } },
    [
      `eth0: macvlan eth0 private, mtu 1400, ${mac}`,
      "disable_ipv6 = 1",
      "192.0.2.7/24",
      `up, announce ${mac}`,
    ],
  ],
  [
    "an endpoint with an MTU too small for IPv6 has no IPv6 settings",
    { options: { "com.docker.network.driver.mtu": "1279" } },
    [`eth0: macvlan eth0 bridge, mtu 1279, ${mac}`, "192.0.2.7/24", `up, announce ${mac}`],
  ],
  [
    "a macvlan endpoint in passthru mode inherits its parent's MAC address",
    { options: { macvlan_mode: "passthru" } },
    ["eth0: macvlan eth0 passthru, mtu 1500", "disable_ipv6 = 1", "192.0.2.7/24", "up, announce its own"],
  ],
  [
    "a macvlan endpoint inherits its parent's MTU",
    { options: { parent: "eth1" } },
    [
      `eth0: macvlan eth1 bridge, mtu 9000, ${mac}`,
      "disable_ipv6 = 1",
      "192.0.2.7/24",
      `up, announce ${mac}`,
    ],
  ],
  [
    "an ipvlan endpoint in l2 mode announces its parent's MAC address",
    ipvlan("l2", both),
    ["eth0: ipvlan eth0 l2 bridge, mtu 1500", ...advertised, ...dual, "up, announce its own"],
  ],
  [
    "an ipvlan endpoint in l3 mode ignores router advertisements and sends no announcements",
    ipvlan("l3", { ...both, options: { ipvlan_flag: "vepa" } }),
    ["eth0: ipvlan eth0 l3 vepa, mtu 1500", ...ignoreRa, ...dual, "up"],
  ],
  [
    "an ipvlan endpoint in l3s mode sends no announcement",
    ipvlan("l3s", { options: { ipvlan_flag: "private" } }),
    ["eth0: ipvlan eth0 l3s private, mtu 1500", "disable_ipv6 = 1", "192.0.2.7/24", "up"],
  ],
];

for (const [what, request, expected] of plans)
  test(what, async () => assert.deepEqual(await endpointLines(request), expected));

test("omits IPv6 sysctls that the kernel does not support", async () => {
  const links = [hostLink("eth0")];
  assert.deepEqual(await endpointLines({}, parentFacts({ links, ipv6: false })), [
    own,
    "192.0.2.7/24",
    `up, announce ${mac}`,
  ]);
  const old = await endpointLines(both, parentFacts({ links, ranks: false }));
  assert.deepEqual(old, [own, ...advertised.slice(0, 3), ...dual, `up, announce ${mac}`]);
});

test("chooses the default route based on the network's gateway, mode and internal flag", async () => {
  const gateways = {
    ipv6: true,
    pools: [pool("192.0.2.0/24", "192.0.2.1/24"), pool("198.51.100.0/24", "198.51.100.1/24"), v6],
  };
  const routes = async (request: Overrides) => {
    const { driver, network } = await create(request);
    const result = await driver.join(network, endpointOf(network, false));
    return [...result.gateways, ...(result.defaultOnLink ?? []), result.disableGatewayService];
  };
  assert.deepEqual(await routes({}), [false]);
  assert.deepEqual(await routes(gateways), ["192.0.2.1", false], "the gateway of the endpoint's own subnet");
  const pools = [
    pool("192.0.2.0/24", "192.0.2.7/24"),
    { ...v6, gateway: parseInterfaceAddress("fe80::1/64") },
  ];
  assert.deepEqual(
    await routes({ ipv6: true, pools }),
    ["fe80::1", false],
    "the endpoint is the IPv4 gateway",
  );
  assert.deepEqual(await routes({ ...gateways, internal: true }), [true]);
  assert.deepEqual(await routes(ipvlan("l2", gateways)), ["192.0.2.1", false]);
  assert.deepEqual(await routes(ipvlan("l3", gateways)), [4, 6, false]);
  assert.deepEqual(await routes(ipvlan("l3s", { ...gateways, internal: true })), [true]);
});

test("refuses to connect a container if the parent interface is missing", async () => {
  const links = [hostLink("eth0")];
  const { driver, network } = await create({}, parentFacts({ links }));
  links.pop();
  await assert.rejects(
    () => driver.join(network, endpointOf(network)),
    (error) => isWeftError(error, "PARENT_MISSING"),
  );
});

test("rejects passthru mode on a parent that has host addresses", async () => {
  const request = { options: { macvlan_mode: "passthru" } };
  const addresses: Record<string, string[]> = {};
  const given = parentFacts({ links: [hostLink("eth0")], addresses });
  const { driver, network } = await create(request, given);
  await driver.join(network, endpointOf(network, false));
  addresses.eth0 = ["192.0.2.5/24"];
  const rejection = {
    code: "PARENT_HAS_ADDRESSES",
    message:
      "parent interface eth0 has host IP addresses that would become unreachable (192.0.2.5/24). " +
      "Remove them first and access the host through another interface, or use a different macvlan_mode",
  };
  await assert.rejects(() => create(request, given), rejection);
  await assert.rejects(() => driver.join(network, endpointOf(network, false)), rejection);
  for (const mode of ["bridge", "private", "vepa"]) await create({ options: { macvlan_mode: mode } }, given);
});

test("reports the host interface and MTU that a network uses to reach the LAN", async () => {
  const underlayOf = async (request: Overrides) => {
    const { driver, network } = await create(request);
    return driver.underlay.of(network);
  };
  assert.deepEqual(await underlayOf({}), { link: "eth0", mtu: 1500 });
  const mtu = { "com.docker.network.driver.mtu": "1400" };
  assert.deepEqual(await underlayOf({ options: { parent: "eth1", ...mtu } }), { link: "eth1", mtu: 1400 });
  assert.deepEqual(await underlayOf({ options: { macvlan_mode: "passthru" } }), {
    link: "eth0",
    mtu: 1500,
    sharesMac: true,
    promiscuous: "while joined",
  });
  assert.deepEqual(await underlayOf(ipvlan("l2")), { link: "eth0", mtu: 1500, sharesMac: true });
  for (const mode of ["l3", "l3s"])
    assert.deepEqual(await underlayOf(ipvlan(mode)), {
      link: "eth0",
      mtu: 1500,
      routed: true,
      sharesMac: true,
    });
  assert.equal(await underlayOf({ options: { parent: "" } }), undefined);
});

test("treats a network without a parent interface as internal", () => {
  for (const make of Object.values(drivers)) {
    const needs = (options: Readonly<Record<string, string>>) =>
      make(facts).checkNetwork({ options, ipv4: true, ipv6: false });
    assert.deepEqual(needs({ parent: "eth0" }), { skipGateway: [4, 6] });
    assert.deepEqual(needs({}), { skipGateway: [4, 6], internal: true });
    assert.deepEqual(needs({ parent: "" }), { skipGateway: [4, 6], internal: true });
  }
});

test("container interfaces follow a change in the parent interface's MTU", async () => {
  const links = [hostLink("eth0")];
  const { driver, network } = await create(
    { options: { "com.docker.network.driver.mtu": "1400" } },
    parentFacts({ links }),
  );
  assert.equal(driver.refreshState(network), undefined);
  const mtuWith = (mtu: number) => {
    links[0] = hostLink("eth0", { mtu });
    const driverState = driver.refreshState(network);
    assert.ok(driverState !== undefined);
    const join = { sandboxId: idOf("c1"), netns: "/n/c1", ifname: "eth0", publishes: false };
    const [link] = driver.planEndpoint({ ...network, driverState }, endpointOf(network), join);
    return link?.object.kind === "link" ? link.object.mtu : undefined;
  };
  assert.equal(mtuWith(1300), 1300);
  assert.equal(mtuWith(9000), 1400, "capped at the configured MTU");
});

test("rejects joining an IPv6 network if the parent's MTU is below 1280", async () => {
  const links = [hostLink("eth0")];
  const given = parentFacts({ links });
  const options = { "com.docker.network.driver.mtu": "1400" };
  for (const ipv6 of [false, true]) {
    const { driver, network } = await create({ options, ...(ipv6 ? both : {}) }, given);
    const joinWith = (mtu: number) => {
      links[0] = hostLink("eth0", { mtu });
      const now = { ...network, driverState: driver.refreshState(network) ?? network.driverState };
      return driver.join(now, endpointOf(network));
    };
    await joinWith(1280);
    const small = joinWith(1279);
    if (ipv6)
      await assert.rejects(
        () => small,
        /parent interface eth0 has an MTU of 1279, but IPv6 requires at least 1280/,
      );
    else await small;
    links[0] = hostLink("eth0");
  }
});

test("reports which module provides a missing kernel feature", async () => {
  const links = [hostLink("eth0")];
  for (const driver of ["macvlan", "ipvlan"] as const)
    await assert.rejects(
      () => create({ driver }, parentFacts({ links, missing: [driver] })),
      (error) => isWeftError(error, "FEATURE_MISSING") && error.message.includes(`mod-${driver}`),
    );
});
