import assert from "node:assert/strict";
import type { Network, NetworkOptions, Sandbox } from "../../../src/index.ts";
import { advertiseRouter } from "../router-advertisement.ts";
import { addressesOf } from "../sandbox-addresses.ts";
import { lines, type TestHost } from "../test-host.ts";
import { until } from "../until.ts";
import { setSysctl } from "../uplink.ts";
import { mismatches } from "./reachability.ts";
import { linkState, outsideAddresses, subnets, switchLink } from "./wire.ts";

/** Creates a network with the driver under test. */
export type CreateNetwork = (options?: NetworkOptions) => Promise<Network>;

/** Checks that an address in use on the LAN is never assigned to a sandbox, even if requested. */
export async function checkAddressConflicts(host: TestHost, create: CreateNetwork): Promise<void> {
  const { controller, outside } = host;
  const network = await create();
  const mac = linkState(outside, switchLink).address;
  for (const address of ["192.0.2.200", "192.0.2.128", "2001:db8::8200"])
    outside.exec(
      "ip",
      "address",
      "add",
      address,
      "dev",
      switchLink,
      ...(address.includes(":") ? ["nodad"] : []),
    );
  const sandbox = await controller.createSandbox("a");
  for (const requested of [{ ipv4Address: "192.0.2.200" }, { ipv6Address: "2001:db8::8200" }]) {
    const [address] = Object.values(requested);
    await assert.rejects(sandbox.connect(network, requested), {
      code: "ADDRESS_CONFLICT",
      message: new RegExp(`^address ${address} is already in use by ${mac} on `),
    });
    assert.deepEqual(network.endpoints(), []);
  }
  await sandbox.connect(network);
  const { ipv4 } = await addressesOf(sandbox);
  assert.notEqual(ipv4, "192.0.2.128");
  const agent = await host.agent(sandbox);
  await host.agent(outside);
  assert.equal(await agent.reach(outsideAddresses.ipv4), ipv4);
  // A conflict with another sandbox on the network is caught by IPAM, without probing.
  await assert.rejects(controller.createSandbox("b", { endpoints: [{ network, ipv4Address: ipv4 }] }), {
    code: "ADDRESS_IN_USE",
  });
}

/** With no IPv6 gateway set, router advertisements must provide a default route but no address. */
export async function checkAdvertisedRoute(host: TestHost, create: CreateNetwork): Promise<void> {
  const beyond = "2001:db8:f::2";
  host.outside.exec("ip", "address", "add", `${beyond}/128`, "dev", "lo");
  // Without forwarding, the external host's neighbor advertisements would say it is not a router.
  setSysctl(host.outside, "net/ipv6/conf/all/forwarding", "1");
  const network = await create();
  const sandbox = await host.controller.createSandbox("a", { endpoints: [{ network }] });
  await until("the sandbox can receive multicast", async () =>
    (await routesIn(host, sandbox)).some((one) => one.startsWith("multicast")),
  );
  await until("the sandbox has a default route", async () => {
    advertiseRouter(host.outside, switchLink, { prefix: "2001:db8:77::" });
    return (await routesIn(host, sandbox)).some((one) => /^default .*proto ra metric 2048/.test(one));
  });
  await host.agent(host.outside);
  await (await host.agent(sandbox)).reach(beyond);
  const addresses = await host.output(sandbox, "ip", "-6", "address", "show", "dev", "eth0");
  assert.ok(!addresses.includes("2001:db8:77"), addresses);
}

/** Checks that IPv6-only sandboxes reach each other and the external host, and have no IPv4 address. */
export async function checkIpv6Only(host: TestHost, create: CreateNetwork): Promise<void> {
  const ipam = { subnets: subnets.filter(({ subnet }) => subnet?.includes(":")) };
  const network = await create({ ipv4: false, ipam });
  const addSandbox = async (name: string) => {
    const sandbox = await host.controller.createSandbox(name, { endpoints: [{ network }] });
    return { sandbox, agent: await host.agent(sandbox), addresses: await addressesOf(sandbox) };
  };
  const parties = {
    a: await addSandbox("a"),
    b: await addSandbox("b"),
    outside: { agent: await host.agent(host.outside), addresses: outsideAddresses },
  };
  const all = ["a", "b", "outside"] as const;
  const cases = all.flatMap((from) => all.filter((to) => to !== from).map((to) => [from, to, true] as const));
  assert.deepEqual(await mismatches(parties, cases, ["ipv6"]), []);
  assert.equal(await host.output(parties.a.sandbox, "ip", "-4", "address", "show", "dev", "eth0"), "");
}

/** All IPv6 routes of a sandbox. */
export async function routesIn(host: TestHost, sandbox: Sandbox): Promise<readonly string[]> {
  return lines(await host.output(sandbox, "ip", "-6", "route", "show", "table", "all"));
}
