import assert from "node:assert/strict";
import { type Id, parseAddress } from "../../../src/core/index.ts";
import type { ControllerEvent, Network } from "../../../src/index.ts";
import { overlayOption } from "../../../src/network/drivers/index.ts";
import type { VirtualService } from "../../../src/network/load-balancer/index.ts";
import { type NamedNetns, namedNetns } from "../../support/named-netns.ts";
import type { PlainAddresses } from "../sandbox-addresses.ts";
import { type TestHost, withHost } from "../test-host.ts";
import { ask, type FlowOptions } from "./flow-client.ts";
import { taskOf, withTaskServers } from "./task-servers.ts";

export const vips: PlainAddresses = { ipv4: "10.88.0.200", ipv6: "fd88::200" };

const serviceId = "5".repeat(64) as Id; // 64 hexadecimal digits

/** Returns the definition of the `web` service on a network. */
export function webOn({ id }: Pick<Network, "id">): VirtualService {
  const addresses = [vips.ipv4, vips.ipv6].map(parseAddress);
  return {
    id: serviceId,
    network: id,
    name: "web",
    aliases: [],
    vips: addresses,
    balance: "round-robin",
    ports: [],
  };
}

/** Adds a sandbox as a backend of the `web` service, or changes its weight. */
export function setWeight(
  { controller }: Pick<TestHost, "controller">,
  name: string,
  weight: number,
): Promise<void> {
  const [endpoint] = controller.sandbox(name).endpoints();
  assert.ok(endpoint !== undefined);
  return endpoint.setBackend({ service: serviceId, weight });
}

/** A host with a `web` service. Call {@link setWeight} to make sandbox `a` or `b` a backend. */
export interface VipFixture {
  readonly host: TestHost;
  readonly network: Network;
  readonly client: NamedNetns & PlainAddresses;
  readonly a: NamedNetns & PlainAddresses;
  readonly b: NamedNetns & PlainAddresses;
}

/** Runs `work` with the fixture. Any controller event not in `tolerated` fails the test. */
export function withVip(
  work: (fixture: VipFixture) => Promise<void>,
  tolerated: readonly ControllerEvent["event"][] = [],
): Promise<void> {
  const run = (host: TestHost) =>
    withTaskServers(["tcp", "udp"], async (serve) => {
      const ipam = { subnets: [{ subnet: "10.88.0.0/24" }, { subnet: "fd88::/64" }] };
      const network = await host.controller.createNetwork("bridge", "app", { ipv6: true, ipam });
      const add = async (name: string, number: number) => {
        const [ipv4, ipv6] = [`10.88.0.${number}`, `fd88::${number}`];
        const endpoints = [{ network, ipv4Address: ipv4, ipv6Address: ipv6 }];
        const { key } = await host.controller.createSandbox(name, { endpoints });
        return { ...namedNetns(name, key), ipv4, ipv6 };
      };
      // Create two sandboxes before the service and one after it.
      const [a, b] = [await add("a", 11), await add("b", 12)];
      await host.controller.setServices([webOn(network)]);
      for (const task of [a, b]) await serve(task, task);
      await work({ host, network, a, b, client: await add("client", 13) });
    });
  return withHost(run, { tolerated });
}

/** Opens `count` flows and returns how many of them each task served. */
export async function flowsPerTask(
  client: NamedNetns,
  count: number,
  call: FlowOptions = { address: vips.ipv4 },
): Promise<Readonly<Record<string, number>>> {
  const counts: Record<string, number> = {};
  for (let flow = 0; flow < count; flow++) {
    const task = taskOf(await ask(client, call));
    counts[task] = (counts[task] ?? 0) + 1;
  }
  return counts;
}

/** Creates the overlay network `net` on the VIP's subnet. The host needs the `overlay` option. */
export function overlayOn({ controller }: TestHost): Promise<Network> {
  return controller.createNetwork("overlay", "net", {
    options: { [overlayOption.vni]: "70000" },
    ipam: { subnets: [{ subnet: "10.88.0.0/24" }] },
  });
}
