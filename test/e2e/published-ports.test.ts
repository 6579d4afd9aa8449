import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { suite, test } from "node:test";
import type { TestNetns } from "../support/netns-fixture.ts";
import type { Agent } from "./agent.ts";
import { addressesOf, gatewaysOf, type PlainAddresses, subnetsOf } from "./sandbox-addresses.ts";
import { type TestHost, withHost } from "./test-host.ts";
import { hostAddresses, joinToHost, outsideAddresses, routeTo } from "./uplink.ts";

const families = ["ipv4", "ipv6"] as const;
const protocols = ["tcp", "udp"] as const;

/** Published host ports: `dual` for a dual-stack sandbox, `plain` for an IPv4-only one. */
const published = { dual: 8080, plain: 8044 } as const;

type Client = "outside" | "host" | "server" | "sibling" | "outsider" | "plain";
type Target = "the host's address" | "its own gateway" | "the server's gateway" | "loopback";

/** Each client and the host address on which it must reach both published ports. */
const table: readonly (readonly [client: Client, target: Target])[] = [
  ["outside", "the host's address"],
  ["host", "the host's address"],
  ["host", "the server's gateway"],
  ["host", "loopback"],
  ["sibling", "the host's address"],
  ["sibling", "its own gateway"],
  ["outsider", "the host's address"],
  ["outsider", "its own gateway"],
  ["server", "the host's address"],
  ["server", "its own gateway"],
  ["plain", "the host's address"],
];

const loopback: PlainAddresses = { ipv4: "127.0.0.1", ipv6: "::1" };

interface Topology {
  readonly agents: Readonly<Record<Client, Agent>>;
  readonly addresses: Readonly<Record<"server" | "plain", PlainAddresses>>;
  readonly gateways: Readonly<Partial<Record<Client, PlainAddresses>>>;
}

async function build(host: TestHost): Promise<Topology> {
  await joinToHost(host);
  const { controller, netns, outside } = host;
  const web = await controller.createNetwork("bridge", "web", { ipv6: true });
  const other = await controller.createNetwork("bridge", "other", { ipv6: true });
  const four = await controller.createNetwork("bridge", "four");
  for (const network of [web, other, four]) for (const subnet of subnetsOf(network)) routeTo(host, subnet);
  const ports = (port: number) => [`${port}:7777`, `${port}:7777/udp`];
  const server = await controller.createSandbox("server", {
    ports: ports(published.dual),
    endpoints: [{ network: web }],
  });
  const plain = await controller.createSandbox("plain", {
    ports: ports(published.plain),
    endpoints: [{ network: four }],
  });
  const sibling = await controller.createSandbox("sibling", { endpoints: [{ network: web }] });
  const outsider = await controller.createSandbox("outsider", { endpoints: [{ network: other }] });
  return {
    agents: {
      outside: await host.agent(outside),
      host: await host.agent(netns),
      server: await host.agent(server),
      sibling: await host.agent(sibling),
      outsider: await host.agent(outsider),
      plain: await host.agent(plain),
    },
    addresses: { server: await addressesOf(server), plain: await addressesOf(plain) },
    gateways: { server: gatewaysOf(web), sibling: gatewaysOf(web), outsider: gatewaysOf(other) },
  };
}

function targetOf({ gateways }: Topology, client: Client, target: Target): PlainAddresses {
  const own = gateways[client];
  switch (target) {
    case "the host's address":
      return hostAddresses;
    case "loopback":
      return loopback;
    case "the server's gateway":
      return gateways.server ?? assert.fail("the server has no gateways");
    case "its own gateway":
      return own ?? assert.fail(`${client} has no gateways`);
  }
}

function setBridgeNetfilter(netns: TestNetns, value: "0" | "1"): void {
  netns.run(() => {
    for (const name of ["bridge-nf-call-iptables", "bridge-nf-call-ip6tables"])
      writeFileSync(`/proc/sys/net/bridge/${name}`, value);
  });
}

/** Connects a client to both published ports. Returns any failures or wrong source addresses. */
async function mismatches(topology: Topology, [client, target]: (typeof table)[number]): Promise<string[]> {
  const agent = topology.agents[client];
  const addresses = targetOf(topology, client, target);
  const found: string[] = [];
  for (const [server, port] of Object.entries(published)) {
    for (const family of families) {
      // An IPv4-only sandbox cannot connect over IPv6.
      if (client === "plain" && family === "ipv6") continue;
      for (const protocol of protocols) {
        const line = `${client} to port ${port} of ${target} by ${protocol} over ${family}`;
        const seen = await agent.reach(addresses[family], protocol, port).catch((error: unknown) => error);
        if (seen instanceof Error) found.push(`${line}: ${seen.message}`);
        const translated = family === "ipv4" || server === "dual";
        if (client === "outside" && translated && seen !== outsideAddresses[family])
          found.push(`${line}: the server saw ${String(seen)}`);
      }
    }
  }
  return found;
}

suite("published ports", () => {
  for (const bridgeNetfilter of ["0", "1"] as const) {
    test(`published ports are reachable from every kind of client with bridge-nf-call-iptables=${bridgeNetfilter}`, () =>
      withHost(async (host) => {
        setBridgeNetfilter(host.netns, bridgeNetfilter);
        const topology = await build(host);
        const found = await Promise.all(table.map((line) => mismatches(topology, line)));
        assert.deepEqual(found.flat(), []);
        // Direct access to sandbox addresses stays blocked for other networks and for routed external hosts.
        const direct = (["outside", "outsider"] as const).flatMap((client) =>
          [
            topology.addresses.server.ipv4,
            topology.addresses.server.ipv6,
            topology.addresses.plain.ipv4,
          ].flatMap((address) => protocols.map((protocol) => ({ client, address, protocol }))),
        );
        const reached = await Promise.all(
          direct.map(async ({ client, address, protocol }) =>
            (await topology.agents[client].unreached(address, protocol)) === undefined
              ? [`${client} reached ${address} by ${protocol}`]
              : [],
          ),
        );
        assert.deepEqual(reached.flat(), []);
      }));
  }
});
