import { EndpointGossip } from "../src/cluster/node/endpoint-gossip.ts";
import type { Controller, RemoteNews } from "../src/cnm/index.ts";
import {
  type Id,
  type IpAddress,
  macFromIpv4,
  parseAddress,
  parseInterfaceAddress,
  parseIpv4,
  systemRandom,
} from "../src/core/index.ts";
import { type OverlayFacts, overlayOption } from "../src/drivers/index.ts";
import { systemTimers } from "../src/gossip/index.ts";
import { plug } from "../test/e2e/lan.ts";
import { withHost } from "../test/e2e/test-host.ts";
import { MemoryNetwork } from "../test/gossip/simulation/memory-network.ts";
import { memoryInUse } from "./measure.ts";

/** The name of this part of the bench. */
export const remoteEndpointsPart = "remote-endpoints";

/** What the endpoints of other nodes cost a node, by what was measured. */
export type RemoteEndpointsFigures = Readonly<Record<string, string>>;

const count = 10_000;
const more = 100;
const nodes = 50;
const vtep = parseAddress("192.168.57.1");

/** Lets a node hear of many endpoints on other nodes. */
export async function remoteEndpoints(): Promise<RemoteEndpointsFigures> {
  const figures: Record<string, string> = {};
  const overlay: OverlayFacts = {
    node: () => ({ vtep, port: 4789, number: 1, mtu: 1500 }),
    tunnelEnds: () => undefined,
    encryption: () => undefined,
    joinNetwork: async () => [parseInterfaceAddress("10.88.255.254/16")],
    leaveNetwork: () => {},
  };
  await withHost(
    async (host) => {
      host.outside.exec("ip", "link", "add", "sw0", "type", "bridge");
      host.outside.exec("ip", "link", "set", "sw0", "up");
      plug(host.outside, host.netns, "up0", { ipv4: vtep, ipv6: "fd57::1" });
      const time = async (what: string, work: () => Promise<unknown>) => {
        const [start, cpu] = [performance.now(), process.cpuUsage()];
        await work();
        const { user, system } = process.cpuUsage(cpu);
        const [wall, busy] = [performance.now() - start, (user + system) / 1000];
        figures[what] = `${wall.toFixed(0)} ms, ${busy.toFixed(0)} ms of processor time`;
      };
      const network = await host.controller.createNetwork("overlay", "app", {
        options: { [overlayOption.vni]: "70000" },
        ipam: { subnets: [{ subnet: "10.88.0.0/16" }] },
      });
      await host.controller.createSandbox("box", { endpoints: [{ network, ipv4Address: "10.88.255.1" }] });
      const news = Array.from({ length: count }, (_, number) => newsOf(network.id, number));
      const before = memoryInUse();
      await time(`${count} endpoints on ${nodes} other nodes, heard at once`, () =>
        host.controller.hear(news),
      );
      figures["  memory for each"] = `${((memoryInUse() - before) / count / 1000).toFixed(1)} kB`;
      await time(`  ${more} more, one after the other`, async () => {
        for (let i = 0; i < more; i++) await host.controller.hear([newsOf(network.id, count + i)]);
      });
      await time("  the same news again", () => host.controller.hear(news));
      await time("  all nodes fall silent", () => host.controller.hear(news.map(silence)));
      await time("  all nodes return", () => host.controller.hear(news));
      await time("  a comparison with the kernel", () => noDrift(host.controller));
      const { other, join } = await gossipOf(news);
      const told = other.endpoints(network.id).map((endpoint) => ({ news: "endpoint", endpoint }) as const);
      await host.controller.hear(told);
      await host.controller.close();
      await time("  a start of the daemon's controller", () => host.open());
      await time("  and until it has heard of all endpoints again", () => join(host.controller, network.id));
      await noDrift(host.controller);
      await other.close();
      await time("  all endpoints end", () => host.controller.hear(news.map(end)));
    },
    { overlay },
  );
  return figures;
}

/**
 * Starts the gossip of another node, which knows all endpoints. The returned function lets a controller's node join it, and
 * resolves when that node knows them too.
 */
async function gossipOf(endpoints: readonly Endpoint[]) {
  const wires = new MemoryNetwork(systemTimers, systemRandom);
  const log = { warn: () => {}, info: () => {} };
  const environment = { timers: systemTimers, random: systemRandom, log };
  const start = (number: number) => {
    const address = parseAddress(`192.168.57.${number}`);
    const transport = wires.transport({ address, port });
    const keys = [Buffer.alloc(32, 1)];
    const node = idOf(`d${number}`);
    const gossip = new EndpointGossip({
      node,
      vtep: address,
      epoch: () => "0".repeat(28),
      transport,
      environment,
      keys,
      isNode: () => true,
      nodeAt: (address) => address,
      onChange: () => {},
      onInvalid: () => {},
    });
    gossip.start();
    return gossip;
  };
  const other = start(2);
  for (const { endpoint } of endpoints) other.tell(endpoint);
  const join = async (controller: Controller, network: Id) => {
    const own = start(1);
    await own.join([{ address: parseAddress("192.168.57.2"), port }]);
    await own.joinNetwork(network);
    while (own.endpoints(network).length < endpoints.length)
      await new Promise((resolve) => setTimeout(resolve, 5));
    await controller.hear(own.endpoints(network).map((endpoint) => ({ news: "endpoint", endpoint })));
    await own.close();
  };
  return { other, join };
}

const port = 7946;

/** Formats the figures as lines of text. */
export function remoteEndpointsTable(figures: RemoteEndpointsFigures): readonly string[] {
  return Object.entries(figures).map(([what, figure]) => what.padEnd(60) + figure);
}

type Endpoint = Extract<RemoteNews, { news: "endpoint" }>;

function newsOf(network: Id, number: number): Endpoint {
  const address: IpAddress = parseAddress(`10.88.${number >> 8}.${number & 255}`);
  return {
    news: "endpoint",
    endpoint: {
      id: idOf(`e${number}`),
      network,
      node: idOf(`d${number % nodes}`),
      names: [`box${number}`],
      addresses: [address],
      macAddress: macFromIpv4(parseIpv4(address)),
      vtep: parseAddress(`192.168.57.${2 + (number % nodes)}`),
    },
  };
}

function idOf(start: string): Id {
  return start.padEnd(64, "f") as Id; // 64 hexadecimal digits
}

const silence = ({ endpoint }: Endpoint): RemoteNews => ({
  news: "endpoint",
  endpoint: { ...endpoint, silent: true },
});
const end = ({ endpoint: { id } }: Endpoint): RemoteNews => ({ news: "end", id });

async function noDrift(controller: Controller): Promise<void> {
  const { length } = await controller.drift();
  if (length > 0) throw new Error(`${length} objects differ`);
}
