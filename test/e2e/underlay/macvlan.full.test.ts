import assert from "node:assert/strict";
import { suite, test } from "node:test";
import type { EndpointOptions, Network, Sandbox } from "../../../src/index.ts";
import { needsKernel } from "../../support/needs-kernel.ts";
import { advertiseRouter } from "../router-advertisement.ts";
import { addressesOf } from "../sandbox-addresses.ts";
import { lines, type TestHost, withHost } from "../test-host.ts";
import { until } from "../until.ts";
import { setSysctl } from "../uplink.ts";
import { mismatches, type ReachCase } from "./reachability.ts";
import { checkAddressConflicts, checkAdvertisedRoute, checkIpv6Only, routesIn } from "./scenarios.ts";
import {
  hostAddresses,
  joinToSwitch,
  linkState,
  outsideAddresses,
  setHairpin,
  subnets,
  switchLink,
  uplink,
} from "./wire.ts";

needsKernel("macvlan");

const onSwitch = (
  work: (host: TestHost) => Promise<void>,
  options: Pick<NonNullable<Parameters<typeof withHost>[1]>, "selfRepair" | "tolerated"> = {},
) =>
  withHost(async (host) => {
    await joinToSwitch(host);
    const before = linkState(host.netns, uplink);
    await work(host);
    await host.controller.purge();
    const { address, promiscuity } = linkState(host.netns, uplink);
    assert.deepEqual([address, promiscuity], [before.address, 0], "the parent is restored");
  }, options);

function create({ controller }: TestHost, name: string, mode: string, more = {}): Promise<Network> {
  const options = { parent: uplink, macvlan_mode: mode };
  return controller.createNetwork("macvlan", name, { ipv6: true, ipam: { subnets }, options, ...more });
}

async function addSandbox(host: TestHost, network: Network, name: string, options: EndpointOptions = {}) {
  const sandbox = await host.controller.createSandbox(name, { endpoints: [{ network, ...options }] });
  return { sandbox, agent: await host.agent(sandbox), addresses: await addressesOf(sandbox) };
}

const outsideOf = async (host: TestHost) => ({
  agent: await host.agent(host.outside),
  addresses: outsideAddresses,
});

/** Subnets that do not exist on the LAN. */
const offLan = { subnets: [{ subnet: "198.51.100.0/24" }, { subnet: "2001:db8:9::/64" }] };

/** The parties: two sandboxes that share a network, plus the external host and the weft host. */
type Who = "a" | "b" | "outside" | "host";
const both = (one: Who, other: Who, reached: boolean): readonly ReachCase<Who>[] => [
  [one, other, reached],
  [other, one, reached],
];
const lanCases = [...both("a", "outside", true), ...both("b", "outside", true)];

const modes: readonly (readonly [mode: string, hairpin: boolean, siblings: boolean])[] = [
  ["bridge", false, true],
  ["private", false, false],
  ["private", true, false],
  ["vepa", false, false],
  ["vepa", true, true],
];

suite("macvlan", () => {
  for (const [mode, hairpin, siblings] of modes)
    test(`${mode} mode ${siblings ? "lets siblings talk" : "keeps siblings apart"} on a switch ${hairpin ? "that" : "that never"} hairpins frames`, () =>
      onSwitch(async (host) => {
        setHairpin(host, hairpin);
        const network = await create(host, "net", mode);
        const parties = {
          a: await addSandbox(host, network, "a"),
          b: await addSandbox(host, network, "b"),
          outside: await outsideOf(host),
          host: { agent: await host.agent(host.netns), addresses: hostAddresses },
        };
        assert.deepEqual(await mismatches(parties, [...lanCases, ...both("a", "b", siblings)]), []);
        // A macvlan cannot reach its own parent interface directly.
        if (!hairpin) assert.deepEqual(await mismatches(parties, both("a", "host", false)), []);
      }));

  test("passthru mode uses the parent interface exclusively and restores its settings afterward", () =>
    onSwitch(async (host) => {
      await assert.rejects(() => create(host, "net", "passthru"), { code: "PARENT_HAS_ADDRESSES" });
      host.netns.exec("ip", "address", "flush", "dev", uplink, "scope", "global");
      const network = await create(host, "net", "passthru");
      const before = linkState(host.netns, uplink);
      assert.equal(before.promiscuity, 0);
      const parties = { a: await addSandbox(host, network, "a"), outside: await outsideOf(host) };
      assert.deepEqual(
        await mismatches(parties, [
          ["a", "outside", true],
          ["outside", "a", true],
        ]),
        [],
      );
      const inside = await host.output(parties.a.sandbox, "ip", "-br", "link", "show", "dev", "eth0");
      assert.ok(inside.includes(before.address), inside);
      assert.equal(linkState(host.netns, uplink).promiscuity, 1);
      for (const mode of ["bridge", "passthru"])
        await assert.rejects(
          () => create(host, "second", mode, { ipam: offLan }),
          /network net is already using parent interface up0/,
        );
      await parties.a.sandbox.delete();
      await host.controller.idle();
      assert.deepEqual(linkState(host.netns, uplink), before);
    }));

  test("two networks on the same parent are separated only by their subnets", () =>
    onSwitch(async (host) => {
      const one = await create(host, "one", "bridge");
      const other = await create(host, "other", "bridge", { ipam: offLan });
      const parties = { a: await addSandbox(host, one, "a"), b: await addSandbox(host, other, "b") };
      assert.deepEqual(
        await mismatches(parties, [
          ["a", "b", false],
          ["b", "a", false],
        ]),
        [],
      );
      await parties.a.sandbox.connect(other);
      const [, second] = parties.a.sandbox.endpoints();
      const { ipv4Address = "" } = (await second?.info()) ?? {};
      assert.equal(await parties.b.agent.reach(ipv4Address.replace(/\/.*/, "")), parties.b.addresses.ipv4);
    }));

  test("containers on a macvlan network resolve each other by name", () =>
    onSwitch(async (host) => {
      const network = await create(host, "net", "bridge");
      const { agent, addresses } = await addSandbox(host, network, "web");
      const client = await host.controller.createSandbox("client", {
        endpoints: [{ network }],
        ports: ["8080:7777"],
      });
      const clientAgent = await host.agent(client);
      assert.deepEqual(await clientAgent.name("web"), { rcode: "NOERROR", data: [addresses.ipv4] });
      assert.deepEqual(await clientAgent.name("web", "AAAA"), { rcode: "NOERROR", data: [addresses.ipv6] });
      assert.deepEqual(client.info().bindings, []);
      assert.match(
        String(await (await outsideOf(host)).agent.unreached(hostAddresses.ipv4, "tcp", 8080)),
        /REFUSED/,
      );
      assert.equal(host.netns.exec("nft", "list", "ruleset"), "");
      await agent.end();
    }));

  test("an internal network reaches the LAN but gets no default route", () =>
    onSwitch(async (host) => {
      const ipam = {
        subnets: [
          { subnet: "192.0.2.0/24", ipRange: "192.0.2.128/25", gateway: outsideAddresses.ipv4 },
          { subnet: "2001:db8::/64", ipRange: "2001:db8::8000/113" },
        ],
      };
      const network = await create(host, "net", "bridge", { internal: true, ipam });
      const parties = { a: await addSandbox(host, network, "a"), outside: await outsideOf(host) };
      assert.deepEqual(await mismatches(parties, [["a", "outside", true]]), []);
      advertiseRouter(host.outside, switchLink);
      const routes = await routesIn(host, parties.a.sandbox);
      assert.deepEqual(
        routes.filter((route) => route.startsWith("default")),
        [],
      );
    }));

  test("updates stale ARP and NDP entries on the LAN when a container connects", () =>
    onSwitch(async (host) => {
      const stale = ["lladdr", "02:00:00:00:00:99", "dev", switchLink, "nud", "stale"];
      host.outside.exec("ip", "neigh", "replace", "192.0.2.200", ...stale);
      host.outside.exec("ip", "neigh", "replace", "2001:db8::8200", ...stale);
      const network = await create(host, "net", "bridge");
      const sandbox = await host.controller.createSandbox("a");
      await sandbox.connect(network, {
        ipv4Address: "192.0.2.200",
        ipv6Address: "2001:db8::8200",
        macAddress: "02:00:00:00:00:11",
      });
      const known = () =>
        lines(host.outside.exec("ip", "neigh", "show", "dev", switchLink)).filter((line) =>
          line.includes("02:00:00:00:00:11"),
        ).length;
      await until("both neighbor entries are updated", () => known() === 2);
    }));

  for (const mode of ["bridge", "passthru"])
    test(`a container with no configured gateway learns its default route from router advertisements (${mode} mode)`, () =>
      onSwitch(async (host) => {
        if (mode === "passthru") host.netns.exec("ip", "address", "flush", "dev", uplink, "scope", "global");
        await checkAdvertisedRoute(host, (more) => create(host, "net", mode, more));
      }));

  test("does not assign an address that is already in use on the LAN", () =>
    onSwitch((host) => checkAddressConflicts(host, (more) => create(host, "net", "bridge", more)), {
      tolerated: ["address-conflict"],
    }));

  test("supports IPv6-only networks", () =>
    onSwitch((host) => checkIpv6Only(host, (more) => create(host, "net", "bridge", more))));

  test("gateway priority decides whether a container's default route uses the macvlan or the bridge network", () =>
    onSwitch(async (host) => {
      const network = await create(host, "net", "bridge");
      const ipam = { subnets: [{}, { subnet: "2001:db8:b::/64" }] };
      const gateway = await host.controller.createNetwork("bridge", "own", { ipv6: true, ipam });
      const defaultRoutes = async (sandbox: Sandbox) =>
        (await routesIn(host, sandbox))
          .filter((route) => route.startsWith("default"))
          .map((route) => /proto (\S+)/.exec(route)?.[1]);
      const sandboxes: Sandbox[] = [];
      for (const [name, priority] of [
        ["listens", 100],
        ["does-not", 0],
      ] as const) {
        const sandbox = await host.controller.createSandbox(name);
        await sandbox.connect(gateway);
        await sandbox.connect(network, { priority });
        sandboxes.push(sandbox);
      }
      const [highPriority, lowPriority] = sandboxes;
      assert.ok(highPriority && lowPriority);
      assert.deepEqual(await defaultRoutes(highPriority), []);
      await until("both sandboxes have the advertised route", async () => {
        advertiseRouter(host.outside, switchLink);
        return (
          (await defaultRoutes(highPriority)).length === 1 && (await defaultRoutes(lowPriority)).length === 2
        );
      });
      assert.deepEqual(await defaultRoutes(highPriority), ["ra"]);
      assert.deepEqual(await defaultRoutes(lowPriority), ["119", "ra"]);
      assert.deepEqual(await host.controller.drift(), []);
      const [, onWire] = highPriority.endpoints();
      await onWire?.leave();
      assert.deepEqual(await defaultRoutes(highPriority), ["119"]);
    }));

  test("uses the configured gateway and ignores router advertisements", () =>
    onSwitch(async (host) => {
      const [four] = subnets;
      const ipam = {
        subnets: [
          four ?? {},
          { subnet: "2001:db8::/64", ipRange: "2001:db8::8000/113", gateway: "2001:db8::2" },
        ],
      };
      const network = await create(host, "net", "bridge", { ipam });
      const { sandbox } = await addSandbox(host, network, "a");
      advertiseRouter(host.outside, switchLink);
      const routes = (await routesIn(host, sandbox)).filter((route) => route.startsWith("default"));
      assert.equal(routes.length, 1);
      assert.match(routes[0] ?? "", /^default via 2001:db8::2 dev eth0 proto 119/);
    }));

  test("a network's gateway can be a link-local IPv6 address or another container", () =>
    onSwitch(async (host) => {
      const beyond = { ipv4: "198.51.100.9", ipv6: "2001:db8:f::2" };
      host.outside.exec("ip", "address", "add", `${beyond.ipv6}/128`, "dev", "lo");
      setSysctl(host.outside, "net/ipv6/conf/all/forwarding", "1");
      host.outside.exec("ip", "address", "add", "fe80::1/64", "dev", switchLink, "nodad");
      const ipam = {
        subnets: [
          { subnet: "192.0.2.0/24", ipRange: "192.0.2.128/25", gateway: "192.0.2.254" },
          { subnet: "2001:db8::/64", ipRange: "2001:db8::8000/113", gateway: "fe80::1" },
        ],
      };
      const network = await create(host, "net", "bridge", { ipam });
      const router = await addSandbox(host, network, "router", { ipv4Address: "192.0.2.254" });
      await host.output(router.sandbox, "ip", "address", "add", `${beyond.ipv4}/32`, "dev", "lo");
      const { agent } = await addSandbox(host, network, "a");
      await host.agent(host.outside);
      await agent.reach(beyond.ipv4);
      await agent.reach(beyond.ipv6);
      const second = host.controller.createSandbox("b", {
        endpoints: [{ network, ipv4Address: "192.0.2.254" }],
      });
      await assert.rejects(second, {
        code: "ADDRESS_IN_USE",
        message: "Address already in use: 192.0.2.254 belongs to container router",
      });
    }));

  test("reports a clear error and rolls back when the kernel rejects an endpoint", () =>
    onSwitch(async (host) => {
      const { netns, controller } = host;
      const network = await create(host, "net", "bridge");
      const macAddress = "02:00:00:00:00:07";
      await controller.createSandbox("first", { endpoints: [{ network, macAddress }] });
      const before = netns.exec("ip", "-d", "link");
      const assertRejected = async (code: string, message: RegExp, endpoint = {}) => {
        const joining = controller.createSandbox("second", { endpoints: [{ network, ...endpoint }] });
        await assert.rejects(joining, { code, message });
        assert.deepEqual(
          network.endpoints().map((one) => one.record().macAddress),
          [macAddress],
        );
        assert.equal(controller.sandboxes().length, 1);
      };
      await assertRejected(
        "ADDRESS_IN_USE",
        /^MAC address 02:00:00:00:00:07 is already in use by another interface on up0$/,
        {
          macAddress,
        },
      );
      assert.equal(netns.exec("ip", "-d", "link"), before);
      await controller.sandboxes()[0]?.delete();
      await controller.idle();
      netns.exec("ip", "link", "add", "theirs", "link", uplink, "type", "macvlan", "mode", "passthru");
      await assert.rejects(controller.createSandbox("second", { endpoints: [{ network }] }), {
        code: "PARENT_IN_USE",
      });
      netns.exec("ip", "link", "delete", "theirs");
      netns.exec("ip", "link", "add", "br9", "type", "bridge");
      netns.exec("ip", "link", "set", uplink, "master", "br9");
      await assert.rejects(controller.createSandbox("second", { endpoints: [{ network }] }), {
        code: "PARENT_IN_USE",
        message: /br9/,
      });
      netns.exec("ip", "link", "delete", "br9");
      assert.deepEqual([controller.sandboxes().length, network.endpoints().length], [0, 0]);
      await controller.createSandbox("second", { endpoints: [{ network }] });
    }));

  test("reconnects containers after the parent interface is recreated", () =>
    onSwitch(
      async (host) => {
        const network = await create(host, "net", "bridge");
        const { sandbox, addresses, agent } = await addSandbox(host, network, "a");
        const mtu = async () =>
          /mtu (\d+)/.exec(await host.output(sandbox, "ip", "link", "show", "dev", "eth0"))?.[1];
        for (const wanted of ["9000", "1400"]) {
          host.netns.exec("ip", "link", "set", uplink, "mtu", wanted);
          await until(`the sandbox has an MTU of ${wanted}`, async () => (await mtu()) === wanted);
        }
        host.netns.exec("ip", "link", "delete", uplink);
        host.outside.exec("ip", "link", "delete", switchLink);
        await until(
          "drift reports the missing parent",
          async () => (await host.controller.drift())[0]?.drift === "interface-gone",
        );
        await joinToSwitch(host);
        await until("no drift remains", async () => (await host.controller.drift()).length === 0);
        const outside = await host.agent(host.outside);
        await until(
          "the sandbox is reachable",
          async () => (await outside.unreached(addresses.ipv4)) === undefined,
        );
        await agent.end();
      },
      { selfRepair: true, tolerated: ["repair-failed"] },
    ));
});
