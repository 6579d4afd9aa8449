import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { suite, test } from "node:test";
import type { Network, Sandbox } from "../../src/index.ts";
import type { Agent } from "./agent.ts";
import { addressesOf, gatewaysOf } from "./sandbox-addresses.ts";
import { type TestHost, withHost } from "./test-host.ts";
import { hostAddresses, joinToHost, outsideAddresses } from "./uplink.ts";

interface Fixture {
  readonly host: TestHost;
  readonly network: Network;
  readonly web: Sandbox;
  readonly client: Sandbox;
  readonly agent: Agent;
  /** The host end of the client's veth pair. */
  readonly clientLink: string;
  readonly webLink: string;
  readonly bridge: string;
}

/** Sets up two sandboxes on a dual-stack network and an external host, with no initial drift. */
async function withFixture(work: (fixture: Fixture) => Promise<void>): Promise<void> {
  await withHost(async (host) => {
    await joinToHost(host);
    const network = await host.controller.createNetwork("bridge", "net", { ipv6: true });
    const web = await host.controller.createSandbox("web", { hostname: "web1", endpoints: [{ network }] });
    const client = await host.controller.createSandbox("client", {
      hostname: "client1",
      endpoints: [{ network }],
    });
    const [clientLink, webLink] = [linkOf(client), linkOf(web)];
    const bridge = `br-${network.id.slice(0, 12)}`;
    const agent = await host.agent(client);
    await host.agent(web);
    await host.agent(host.outside);
    assert.deepEqual(await host.controller.drift(), []);
    await work({ host, network, web, client, agent, clientLink, webLink, bridge });
  });
}

function linkOf(sandbox: Sandbox): string {
  return `veth${sandbox.endpoints()[0]?.id.slice(0, 11)}`;
}

/** Returns one line per drift entry, with placeholders for generated names and addresses. */
async function driftSummary({
  host,
  network,
  bridge,
  clientLink,
  webLink,
  client,
  web,
}: Fixture): Promise<string[]> {
  const { ipv4, ipv6 } = await addressesOf(client);
  const gateways = gatewaysOf(network);
  const names = [
    [`${host.root}/files/${client.id.slice(0, 12)}`, "client"],
    [client.key, "client"],
    [web.key, "web"],
    [bridge, "BRIDGE"],
    [clientLink, "CLIENT-LINK"],
    [webLink, "WEB-LINK"],
    ...network.info().pools.map(({ pool, family }) => [pool, `POOL${family}`] as const),
    [`${gateways.ipv4}/24`, "GATEWAY4"],
    [`${gateways.ipv6}/64`, "GATEWAY6"],
    [`"${gateways.ipv4}"`, '"GATEWAY4"'],
    [`"${gateways.ipv6}"`, '"GATEWAY6"'],
    [`${ipv4}/24`, "CLIENT4"],
    [`${ipv6}/64`, "CLIENT6"],
  ] as const;
  return (await host.controller.drift())
    .map(({ drift, identity }) =>
      names.reduce((text, [from, to]) => text.replaceAll(from, to), `${drift} ${identity}`),
    )
    .toSorted();
}

/** Repairs, then asserts that no drift remains and that DNS, local traffic and egress all work. */
async function assertRepaired(fixture: Fixture): Promise<void> {
  const { host, agent, web } = fixture;
  assert.deepEqual(await host.controller.repair(), []);
  assert.deepEqual(await host.controller.drift(), []);
  const { ipv4, ipv6 } = await addressesOf(web);
  assert.deepEqual((await agent.name("web")).data, [ipv4]);
  for (const address of [ipv4, ipv6]) await agent.reach(address);
  assert.equal(await agent.reach(outsideAddresses.ipv4), hostAddresses.ipv4);
  assert.equal(await agent.reach(outsideAddresses.ipv6), hostAddresses.ipv6);
}

suite("drift detection and repair", () => {
  test("restores the host's nftables rules after a flush", () =>
    withFixture(async (fixture) => {
      fixture.host.netns.exec("nft", "flush", "ruleset");
      assert.deepEqual(await driftSummary(fixture), [
        'missing nft-element host inet weft bridges4 ["GATEWAY4"]',
        'missing nft-element host inet weft bridges6 ["GATEWAY6"]',
        'missing nft-element host inet weft foreign ["ipv4"]',
        'missing nft-element host inet weft foreign ["ipv6"]',
        'missing nft-element host inet weft icc ["BRIDGE","BRIDGE"]',
        'missing nft-element host inet weft ifs ["BRIDGE"]',
        'missing nft-element host inet weft masq4 ["POOL4"]',
        'missing nft-element host inet weft masq6 ["POOL6"]',
        'missing nft-element host inet weft own4 ["BRIDGE","POOL4"]',
        'missing nft-element host inet weft own6 ["BRIDGE","POOL6"]',
        'missing nft-element host inet weft pools4 ["POOL4"]',
        'missing nft-element host inet weft pools6 ["POOL6"]',
        'missing nft-element host inet weft subnets4 ["POOL4"]',
        'missing nft-element host inet weft subnets6 ["POOL6"]',
        "missing nft-table host inet weft",
      ]);
      await assertRepaired(fixture);
    }));

  test("restores a sandbox's nftables DNS rules after a flush", () =>
    withFixture(async (fixture) => {
      await fixture.host.output(fixture.client, "nft", "flush", "ruleset");
      assert.deepEqual(await driftSummary(fixture), ["missing nft-table client ip weft"]);
      await assertRepaired(fixture);
    }));

  test("repairs weft's nftables table after a rule is added and a set element is deleted", () =>
    withFixture(async (fixture) => {
      const { netns } = fixture.host;
      netns.exec("nft", "insert", "rule", "inet", "weft", "forward", "drop");
      netns.exec("nft", "delete", "element", "inet", "weft", "ifs", `{ "${fixture.bridge}" }`);
      assert.deepEqual(await driftSummary(fixture), [
        "changed nft-table host inet weft",
        'missing nft-element host inet weft ifs ["BRIDGE"]',
      ]);
      await assertRepaired(fixture);
    }));

  test("recreates a deleted bridge", () =>
    withFixture(async (fixture) => {
      fixture.host.netns.exec("ip", "link", "delete", fixture.bridge);
      assert.deepEqual(await driftSummary(fixture), [
        "missing address host BRIDGE GATEWAY4",
        "missing address host BRIDGE GATEWAY6",
        "missing link host BRIDGE",
        "missing port host CLIENT-LINK",
        "missing port host WEB-LINK",
        "missing sysctl host net/ipv4/conf/BRIDGE/forwarding",
        "missing sysctl host net/ipv6/conf/BRIDGE/accept_ra",
        "missing sysctl host net/ipv6/conf/BRIDGE/disable_ipv6",
        "missing up host BRIDGE",
      ]);
      await assertRepaired(fixture);
    }));

  test("recreates a deleted veth", () =>
    withFixture(async (fixture) => {
      fixture.host.netns.exec("ip", "link", "delete", fixture.clientLink);
      assert.deepEqual(await driftSummary(fixture), [
        "missing address client eth0 CLIENT4",
        "missing address client eth0 CLIENT6",
        "missing link host CLIENT-LINK",
        "missing port host CLIENT-LINK",
        "missing route client 0.0.0.0/0 0",
        "missing route client ::/0 0",
        "missing sysctl client net/ipv6/conf/eth0/accept_ra",
        "missing sysctl client net/ipv6/conf/eth0/disable_ipv6",
        "missing up client eth0",
        "missing up host CLIENT-LINK",
      ]);
      await assertRepaired(fixture);
    }));

  test("brings a bridge and a container's eth0 back up after someone sets them down", () =>
    withFixture(async (fixture) => {
      fixture.host.netns.exec("ip", "link", "set", fixture.bridge, "down");
      await fixture.host.output(fixture.client, "ip", "link", "set", "eth0", "down");
      assert.deepEqual(await driftSummary(fixture), [
        "missing address client eth0 CLIENT6",
        "missing address host BRIDGE GATEWAY6",
        "missing route client 0.0.0.0/0 0",
        "missing route client ::/0 0",
        "missing up client eth0",
        "missing up host BRIDGE",
      ]);
      await assertRepaired(fixture);
    }));

  test("restores addresses and routes deleted inside a sandbox", () =>
    withFixture(async (fixture) => {
      await fixture.host.output(fixture.client, "ip", "address", "flush", "dev", "eth0", "scope", "global");
      assert.deepEqual(await driftSummary(fixture), [
        "missing address client eth0 CLIENT4",
        "missing address client eth0 CLIENT6",
        "missing route client 0.0.0.0/0 0",
      ]);
      await assertRepaired(fixture);
      await fixture.host.output(fixture.client, "ip", "route", "delete", "default");
      await fixture.host.output(fixture.client, "ip", "-6", "route", "delete", "default");
      assert.deepEqual(await driftSummary(fixture), [
        "missing route client 0.0.0.0/0 0",
        "missing route client ::/0 0",
      ]);
      await assertRepaired(fixture);
    }));

  test("recreates a container's network namespace after someone unmounts it", () =>
    withFixture(async (fixture) => {
      const { host, client, web } = fixture;
      execFileSync("umount", ["--lazy", client.key]);
      const drifts = await driftSummary(fixture);
      assert.ok(drifts.some((drift) => drift === "missing netns client"));
      assert.ok(drifts.every((drift) => /client|CLIENT-LINK/.test(drift)));
      assert.deepEqual(await host.controller.repair(), []);
      await host.output(client, "ip", "link", "show", "eth0");
      const agent = await host.agent(client);
      assert.deepEqual((await agent.name("web")).data, [(await addressesOf(web)).ipv4]);
      await assertRepaired({ ...fixture, agent });
    }));

  test("re-enables IP forwarding", () =>
    withFixture(async (fixture) => {
      fixture.host.netns.run(() => writeFileSync("/proc/sys/net/ipv4/ip_forward", "0"));
      assert.deepEqual(await driftSummary(fixture), [
        "changed sysctl host net/ipv4/conf/BRIDGE/forwarding",
        "changed sysctl host net/ipv4/conf/all/accept_redirects", // side effect of ip_forward
        "changed sysctl host net/ipv4/ip_forward",
      ]);
      await assertRepaired(fixture);
    }));

  test("restores an edited hosts file in place, so running processes see the fix", () =>
    withFixture(async (fixture) => {
      const { agent, client } = fixture;
      const before = await agent.ask("read", { path: "/etc/hosts" });
      const hosts = client.files.find(({ target }) => target === "/etc/hosts");
      assert.ok(hosts);
      writeFileSync(hosts.source, "127.0.0.1 nothing\n");
      assert.equal(await agent.ask("read", { path: "/etc/hosts" }), "127.0.0.1 nothing\n");
      assert.deepEqual(await driftSummary(fixture), ["changed file client/hosts"]);
      await assertRepaired(fixture);
      assert.equal(await agent.ask("read", { path: "/etc/hosts" }), before);
    }));
});
