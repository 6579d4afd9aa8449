import { fileURLToPath } from "node:url";
import { setSysctl } from "../../test/e2e/uplink.ts";
import { type TestNetns, withNetns } from "../../test/support/netns-fixture.ts";
import { type RunningProgram, runProgram, startServer } from "../../test/support/peers/programs.ts";
import { addVeth } from "../peers/lan.ts";
import { startWebServer, webPort } from "../peers/traffic.ts";
import { weftPeer } from "../peers/weft-peer.ts";
import { type DatagramPath, firstSink, knownSink } from "./datagram-cost.ts";

/** Number of nftables map elements (published ports) on each of the two hosts. */
export const elementCounts = [10, 10_000] as const;

export type ElementCount = (typeof elementCounts)[number];

const anyAddress = "0.0.0.0";

export const echoPort = 5300;

/** A host with `count` published ports, and the paths to measure through it. */
export interface PortHost {
  readonly count: ElementCount;
  readonly netns: TestNetns;
  readonly ways: {
    /** Ingress from an external host through a published port. */
    readonly published: DatagramPath;
    /** Egress from a sandbox to an external host, which doesn't involve a published port. */
    readonly outward: DatagramPath;
  };
}

/** Runs `work` with one client and two hosts that differ only in their number of published ports. */
export function withTwoHosts<T>(work: (hosts: readonly PortHost[]) => Promise<T>): Promise<T> {
  return withNetns(["client", "few", "many"], async ({ client, few, many }) => {
    for (const one of [client, few, many]) one.exec("ip", "link", "set", "lo", "up");
    setSysctl(client, "net/ipv4/ip_local_port_range", "1024 65535");
    const undo: (() => Promise<void>)[] = [];
    try {
      await startServers(client.path, undo);
      return await work([
        await addHost(client, few, 1, elementCounts[0], undo),
        await addHost(client, many, 2, elementCounts[1], undo),
      ]);
    } finally {
      for (const step of undo.reverse()) await step();
    }
  });
}

/** Creates a host with servers, `count` published ports in total, and a direct link to the client. */
async function addHost(
  client: TestNetns,
  netns: TestNetns,
  wire: number,
  count: ElementCount,
  undo: (() => Promise<void>)[],
): Promise<PortHost> {
  const [clientAddress, hostAddress] = [`192.0.2.${4 * wire + 2}`, `192.0.2.${4 * wire + 1}`];
  addVeth(client, `wire${wire}`, netns, "up0", `${hostAddress}/30`);
  client.exec("ip", "address", "add", `${clientAddress}/30`, "dev", `wire${wire}`);
  const peer = await weftPeer(netns.path);
  undo.push(() => peer.close());
  const network = await peer.createNetwork("traffic");
  const serverPorts = [
    `${webPort}:${webPort}`,
    ...[echoPort, firstSink, knownSink].map((port) => `${port}:${port}/udp`),
  ];
  // IPv4 only, so that each port uses one socket.
  const others = `20000-${20_000 + count - serverPorts.length - 1}`;
  await peer.startContainer("others", network, [`0.0.0.0:${others}:${others}`]);
  const ports = serverPorts.map((port) => `0.0.0.0:${port}`);
  const server = await (await peer.startContainer("server", network, ports)).netns();
  await startServers(server, undo);
  const inside = await (await peer.startContainer("inside", network)).netns();
  await runProgram(inside, "sysctl", ["-qw", "net.ipv4.ip_local_port_range=1024 65535"]);
  const host = netns.path;
  const outside = client.path;
  return {
    count,
    netns,
    ways: {
      published: {
        host,
        client: outside,
        from: clientAddress,
        address: hostAddress,
        server,
        at: anyAddress,
        seen: clientAddress,
      },
      outward: {
        host,
        client: inside,
        from: anyAddress,
        address: clientAddress,
        server: outside,
        at: clientAddress,
        seen: hostAddress,
      },
    },
  };
}

async function startServers(netns: string, undo: (() => Promise<void>)[]): Promise<void> {
  const echo = fileURLToPath(new URL("./udp-echo.js", import.meta.url));
  const started = (server: RunningProgram) => undo.push(() => server.stop());
  started(await startWebServer(netns, webPort));
  started(await startServer(netns, process.execPath, [echo, String(echoPort)], "listening"));
}
