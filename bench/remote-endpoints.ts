import {
  type Id,
  type IpAddress,
  macFromIpv4,
  parseAddress,
  parseInterfaceAddress,
  parseIpv4,
} from "../src/core/index.ts";
import type { Controller, RemoteUpdate } from "../src/network/cnm/index.ts";
import { type OverlayFacts, overlayOption } from "../src/network/drivers/index.ts";
import { plug } from "../test/e2e/lan.ts";
import { withHost } from "../test/e2e/test-host.ts";
import { memoryInUse } from "./measure.ts";

export const remoteEndpointsPart = "remote-endpoints";

/** Formatted cost of tracking remote endpoints, keyed by measurement. */
export type RemoteEndpointsFigures = Readonly<Record<string, string>>;

const count = 10_000;
const more = 100;
const nodes = 50;
const vtep = parseAddress("192.168.57.1");

/** Measures how fast a controller applies 10,000 remote endpoints, excluding the cost of gossip. */
export async function remoteEndpoints(): Promise<RemoteEndpointsFigures> {
  const figures: Record<string, string> = {};
  const overlay: OverlayFacts = {
    node: () => ({ vtep, port: 4789, number: 1, mtu: 1500 }),
    tunnelEnds: () => undefined,
    encryption: () => undefined,
    joinNetwork: async () => [parseInterfaceAddress("10.88.255.254/16")],
    subscribe: async () => {},
    wireguard: () => undefined,
    whyAbsent: () => undefined,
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
        figures[what] = `${wall.toFixed(0)} ms, ${busy.toFixed(0)} ms CPU`;
      };
      const network = await host.controller.createNetwork("overlay", "app", {
        options: { [overlayOption.vni]: "70000" },
        ipam: { subnets: [{ subnet: "10.88.0.0/16" }] },
      });
      await host.controller.createSandbox("box", { endpoints: [{ network, ipv4Address: "10.88.255.1" }] });
      const updates = Array.from({ length: count }, (_, number) => updateOf(network.id, number));
      const before = memoryInUse();
      await time(`${count} endpoints on ${nodes} other nodes, in one batch`, () =>
        host.controller.updateRemotes(updates),
      );
      figures["  memory per endpoint"] = `${((memoryInUse() - before) / count / 1000).toFixed(1)} kB`;
      await time(`  ${more} more, one at a time`, async () => {
        for (let i = 0; i < more; i++) await host.controller.updateRemotes([updateOf(network.id, count + i)]);
      });
      await time("  duplicate updates", () => host.controller.updateRemotes(updates));
      await time("  all nodes become unreachable", () =>
        host.controller.updateRemotes(updates.map(markSilent)),
      );
      await time("  all nodes recover", () => host.controller.updateRemotes(updates));
      await time("  drift check", () => assertNoDrift(host.controller));
      await host.controller.updateRemotes(
        Array.from({ length: more }, (_, i) => removal(updateOf(network.id, count + i))),
      );
      await host.controller.close();
      await time("  controller restart", () => host.open());
      await time("  resync after the restart", () => host.controller.updateRemotes(updates));
      await assertNoDrift(host.controller);
      await time("  remove all endpoints", () => host.controller.updateRemotes(updates.map(removal)));
    },
    { overlay },
  );
  return figures;
}

export function remoteEndpointsTable(figures: RemoteEndpointsFigures): readonly string[] {
  return Object.entries(figures).map(([what, figure]) => what.padEnd(60) + figure);
}

type Endpoint = Extract<RemoteUpdate, { kind: "endpoint" }>;

function updateOf(network: Id, number: number): Endpoint {
  const address: IpAddress = parseAddress(`10.88.${number >> 8}.${number & 255}`);
  return {
    kind: "endpoint",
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

const markSilent = ({ endpoint }: Endpoint): RemoteUpdate => ({
  kind: "endpoint",
  endpoint: { ...endpoint, silent: true },
});
const removal = ({ endpoint: { id } }: Endpoint): RemoteUpdate => ({ kind: "end", id });

async function assertNoDrift(controller: Controller): Promise<void> {
  const { length } = await controller.drift();
  if (length > 0) throw new Error(`${length} objects have drifted`);
}
