import type { Socket } from "node:dgram";
import type { Sandbox } from "../../../src/index.ts";
import { hostLinkName } from "../../../src/network/drivers/bridge/plan.ts";
import { bridgeOption } from "../../../src/network/drivers/index.ts";
import { setHostResolvConf, type TestHost } from "../../e2e/test-host.ts";
import { joinFarToHost, joinToHost, outsideAddresses, routeTo } from "../../e2e/uplink.ts";
import { bindUdp, closed } from "../../network/ports/netns-sockets.ts";
import { type NamedNetns, namedNetns } from "../../support/named-netns.ts";
import { runProgram } from "../../support/peers/programs.ts";
import { answerTo } from "./dns-messages.ts";

/** The servers' listening port and the clients' source port. */
export const [serverPort, clientPort] = [80, 40_000];
const dnsPort = 53;

const gatewayMode = (value: string) => ({
  [bridgeOption.gatewayModeIpv4]: value,
  [bridgeOption.gatewayModeIpv6]: value,
});

interface NetworkPlan {
  readonly subnets: readonly string[];
  readonly internal?: boolean;
  readonly options?: Readonly<Record<string, string>>;
}

/** Networks, keyed by bridge name. */
const networks: Readonly<Record<string, NetworkPlan>> = {
  front0: { subnets: ["10.1.0.0/24", "fd00:1::/64"] },
  four0: { subnets: ["10.2.0.0/24"] },
  inner0: { subnets: ["10.3.0.0/24", "fd00:3::/64"], internal: true },
  routed0: { subnets: ["10.4.0.0/24", "fd00:4::/64"], options: gatewayMode("routed") },
  lan0: { subnets: ["10.5.0.0/24"] },
};

/** Sandboxes and their networks. Addresses are allocated in order: web gets 10.1.0.2, shop 10.1.0.3. */
const sandboxes = {
  web: { bridge: "front0", ports: ["8080:80/udp", "8080:80/tcp"] },
  shop: { bridge: "front0", ports: ["192.0.2.1:8443:443/tcp"] },
  old: { bridge: "four0", ports: ["8081:80/udp"] },
  vault: { bridge: "inner0", ports: [] },
  plain: { bridge: "routed0", ports: ["80/udp"] },
  guest: { bridge: "lan0", ports: [] },
} as const;

type SandboxName = keyof typeof sandboxes;

/** A namespace that can send or receive test traffic. */
export type NetnsName = "host" | "neighbor" | "far" | SandboxName;

/** A host with networks and neighbors. Every namespace but the host runs a UDP server on port 80. */
export interface Topology {
  readonly host: TestHost;
  readonly places: ReadonlyMap<NetnsName, NamedNetns>;
  /** Maps the host's randomly named interfaces to stable names for the generated docs. */
  readonly links: ReadonlyMap<string, string>;
  readonly sockets: readonly Socket[];
}

/** Builds the topology on a host that has no networks yet. Clean up with {@link closeTopology}. */
export async function buildTopology(host: TestHost): Promise<Topology> {
  await joinToHost(host);
  await joinFarToHost(host);
  setHostResolvConf(host, `nameserver ${outsideAddresses.ipv4}\n`);
  const places = new Map<NetnsName, NamedNetns>([
    ["host", namedNetns("host", host.netns.path)],
    ["neighbor", namedNetns("neighbor", host.outside.path)],
    ["far", namedNetns("far", host.far.path)],
  ]);
  const links = new Map<string, string>();
  await addNetworks(host);
  for (const name of Object.keys(sandboxes) as SandboxName[]) {
    // Object.keys loses the key type.
    const sandbox = await addSandbox(host, name);
    places.set(name, namedNetns(name, sandbox.key));
    for (const { id } of sandbox.endpoints()) links.set(hostLinkName(id), `veth of ${name}`);
  }
  return { host, places, links, sockets: await openServers([...places.values()]) };
}

/** Closes the server sockets. Everything else is removed along with the host. */
export async function closeTopology({ sockets }: Topology): Promise<void> {
  await Promise.all(sockets.map(closed));
}

async function addNetworks(host: TestHost): Promise<void> {
  for (const [bridge, { subnets, internal = false, options = {} }] of Object.entries(networks)) {
    await host.controller.createNetwork("bridge", bridge, {
      ipv6: subnets.length > 1,
      internal,
      ipam: { subnets: subnets.map((subnet) => ({ subnet })) },
      options: { [bridgeOption.name]: bridge, ...options },
    });
    // Give neighbors a direct route to each subnet, as a router or an attacker would have.
    for (const subnet of subnets) routeTo(host, subnet);
  }
}

async function addSandbox({ controller }: TestHost, name: SandboxName): Promise<Sandbox> {
  const { bridge, ports } = sandboxes[name];
  const network = controller.network(bridge);
  const sandbox = await controller.createSandbox(name, { endpoints: [{ network }], ports });
  // Root in a sandbox can add a default route even on an internal network.
  if (network.info().internal)
    for (const { gateway = "" } of network.info().pools)
      await runProgram(sandbox.key, "ip", ["route", "add", "default", "via", gateway.replace(/\/.*/, "")]);
  return sandbox;
}

async function openServers(places: readonly NamedNetns[]): Promise<readonly Socket[]> {
  const sockets: Socket[] = [];
  for (const place of places.filter(({ name }) => name !== "host")) {
    for (const address of ["0.0.0.0", "::"]) {
      const server = await bindUdp(place, address, serverPort);
      server.on("message", (_message, { address: to, port }) => server.send("answer", port, to));
      sockets.push(server);
    }
    if (place.name !== "neighbor") continue;
    const dns = await bindUdp(place, "0.0.0.0", dnsPort);
    dns.on("message", (query, { address: to, port }) => dns.send(answerTo(query), port, to));
    sockets.push(dns);
  }
  return sockets;
}
