import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { suite, test } from "node:test";
import type { Network, Sandbox } from "../../src/index.ts";
import { bridgeOption } from "../../src/network/drivers/index.ts";
import type { TestNetns } from "../support/netns-fixture.ts";
import type { Agent } from "./agent.ts";
import type { Protocol } from "./agent-protocol.ts";
import { addressesOf, gatewaysOf, type PlainAddresses, subnetsOf } from "./sandbox-addresses.ts";
import { type TestHost, withHost } from "./test-host.ts";
import { hostAddresses, joinToHost, outsideAddresses, routeTo } from "./uplink.ts";

/** Four networks: two unrestricted, one with inter-container traffic disabled, and one internal. */
const networks = {
  open: {},
  other: {},
  closed: { options: { [bridgeOption.icc]: "false" } },
  inner: { internal: true },
} as const;

/** Sandboxes by name, with their networks. */
const sandboxes = {
  open1: "open",
  open2: "open",
  other1: "other",
  closed1: "closed",
  closed2: "closed",
  inner1: "inner",
  inner2: "inner",
} as const;

type Party = keyof typeof sandboxes | "host" | "outside";

/**
 * Expected reachability, for every protocol, address family and br_netfilter setting. Sandboxes reach the
 * host at its bridge address.
 */
const table: readonly (readonly [from: Party, to: Party, reached: boolean])[] = [
  ["open1", "open2", true],
  ["open2", "open1", true],
  ["closed1", "closed2", false],
  ["closed2", "closed1", false],
  ["inner1", "inner2", true],
  ["inner2", "inner1", true],

  ["open1", "other1", false],
  ["other1", "open1", false],
  ["open1", "closed1", false],
  ["closed1", "open1", false],
  ["open1", "inner1", false],
  ["inner1", "open1", false],

  ["open1", "outside", true],
  ["closed1", "outside", true],
  ["inner1", "outside", false],
  ["inner1", "host", true],
  ["outside", "open1", false],
  ["outside", "closed1", false],
  ["outside", "inner1", false],

  ["host", "open1", true],
  ["host", "closed1", true],
  ["host", "inner1", true],
  ["open1", "host", true],
  ["host", "outside", true],
  ["outside", "host", true],
];

const protocols: readonly Protocol[] = ["tcp", "udp", "icmp"];
const families = ["ipv4", "ipv6"] as const;

interface Topology {
  readonly agents: ReadonlyMap<Party, Agent>;
  readonly addresses: ReadonlyMap<Party, PlainAddresses>;
  /**
   * The host's address as seen by each sandbox. The host replies from this address, so UDP probes must be
   * sent to it.
   */
  readonly gateways: ReadonlyMap<Party, PlainAddresses>;
}

async function build(host: TestHost): Promise<Topology> {
  const { controller, netns, outside } = host;
  await joinToHost(host);
  const created = new Map<string, Network>();
  for (const [name, options] of Object.entries(networks))
    created.set(name, await controller.createNetwork("bridge", name, { ipv6: true, ...options }));
  const parties = new Map<Party, Sandbox | TestNetns>([
    ["host", netns],
    ["outside", outside],
  ]);
  const addresses = new Map<Party, PlainAddresses>([
    ["host", hostAddresses],
    ["outside", outsideAddresses],
  ]);
  const gateways = new Map<Party, PlainAddresses>();
  for (const name of Object.keys(sandboxes) as (keyof typeof sandboxes)[]) {
    // Object.keys loses the key type.
    const network = created.get(sandboxes[name]);
    assert.ok(network);
    const sandbox = await controller.createSandbox(name, { endpoints: [{ network }] });
    parties.set(name, sandbox);
    addresses.set(name, await addressesOf(sandbox));
    gateways.set(name, gatewaysOf(network));
    if (network.info().internal) await addOwnRoutes(host, sandbox, network);
  }
  for (const network of created.values()) for (const subnet of subnetsOf(network)) routeTo(host, subnet);
  const agents = new Map<Party, Agent>();
  for (const [name, where] of parties) agents.set(name, await host.agent(where));
  return { agents, addresses, gateways };
}

/** Adds default routes, as root in a sandbox could. An internal network must still block egress. */
async function addOwnRoutes(host: TestHost, sandbox: Sandbox, network: Network): Promise<void> {
  const { ipv4, ipv6 } = gatewaysOf(network);
  await host.output(sandbox, "ip", "route", "add", "default", "via", ipv4);
  await host.output(sandbox, "ip", "-6", "route", "add", "default", "via", ipv6);
}

function setBridgeNetfilter(netns: TestNetns, value: "0" | "1"): void {
  netns.run(() => {
    for (const name of ["bridge-nf-call-iptables", "bridge-nf-call-ip6tables"])
      writeFileSync(`/proc/sys/net/bridge/${name}`, value);
  });
}

/** Tests one row of the reachability table with every protocol and IP family. Returns mismatches. */
async function mismatches(
  { agents, addresses, gateways }: Topology,
  [from, to, reached]: (typeof table)[number],
): Promise<string[]> {
  const agent = agents.get(from);
  const target = (to === "host" ? gateways.get(from) : undefined) ?? addresses.get(to);
  assert.ok(agent !== undefined && target !== undefined);
  const probes = families.flatMap((family) => protocols.map((protocol) => ({ family, protocol })));
  const outcomes = await Promise.all(
    probes.map(async ({ family, protocol }) => {
      const line = `${from} to ${to} by ${protocol} over ${family}`;
      if (!reached)
        return (await agent.unreached(target[family], protocol)) === undefined ? `${line}: reached` : "";
      return agent.reach(target[family], protocol).then(
        () => "",
        (error: unknown) => `${line}: ${String(error)}`,
      );
    }),
  );
  return outcomes.filter((outcome) => outcome !== "");
}

/** Finds one-way leaks: packets that arrived from a blocked source, even if no reply got back. */
async function leakedPackets({ agents, addresses }: Topology): Promise<string[]> {
  const found: string[] = [];
  for (const [to, agent] of agents) {
    const received = await agent.ask("heard", {});
    for (const [from, reaching, reached] of table) {
      const source = addresses.get(from);
      if (reaching !== to || reached || source === undefined) continue;
      if (received.includes(source.ipv4) || received.includes(source.ipv6)) found.push(`${to} heard ${from}`);
    }
  }
  return found;
}

suite("network isolation", () => {
  for (const bridgeNetfilter of ["0", "1"] as const) {
    test(`allows only the intended traffic within and between networks (bridge-nf-call-iptables=${bridgeNetfilter})`, () =>
      withHost(async (host) => {
        setBridgeNetfilter(host.netns, bridgeNetfilter);
        const topology = await build(host);
        const found = await Promise.all(table.map((line) => mismatches(topology, line)));
        assert.deepEqual(found.flat(), []);
        assert.deepEqual(await leakedPackets(topology), []);
      }));
  }
});
