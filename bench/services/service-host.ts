import { type Id, macFromIpv4, parseAddress, parseIpv4 } from "../../src/core/index.ts";
import type { Controller, Endpoint, Network, Sandbox } from "../../src/index.ts";
import type { VirtualService } from "../../src/network/load-balancer/index.ts";
import { withNetns } from "../../test/support/netns-fixture.ts";
import { BenchController } from "../port-scale/bench-controller.ts";

/** A host with one bridge network, so that tunnel overhead doesn't mask the cost of a VIP. */
export interface ServiceHost {
  readonly controller: Controller;
  readonly network: Network;
}

/** A sandbox attached to the benchmark network. */
export interface Member {
  readonly sandbox: Sandbox;
  readonly endpoint: Endpoint;
  readonly netns: string;
  readonly address: string;
}

/** Runs `work` with a host in a fresh namespace. */
export function withServiceHost<T>(work: (host: ServiceHost) => Promise<T>): Promise<T> {
  return withNetns(1, async ([netns]) => {
    const bench = new BenchController(netns.path);
    try {
      const controller = await bench.open();
      const ipam = { subnets: [{ subnet: "10.5.0.0/16" }] };
      return await work({ controller, network: await controller.createNetwork("bridge", "app", { ipam }) });
    } finally {
      await bench.destroy();
    }
  });
}

/** Creates a sandbox on the benchmark network. */
export async function addMember({ controller, network }: ServiceHost, name: string): Promise<Member> {
  const sandbox = await controller.createSandbox(name, { endpoints: [{ network }] });
  const [endpoint] = sandbox.endpoints();
  const address = endpoint?.record().addresses[0]?.address.split("/")[0];
  if (endpoint === undefined || address === undefined) throw new Error(`${name} has no address`);
  return { sandbox, endpoint, netns: sandbox.key, address };
}

const idOf = (number: number) => number.toString(16).padStart(64, "0") as Id; // 64 hexadecimal digits
const addressOf = (number: number) => parseAddress(`10.5.${100 + (number >> 8)}.${number & 255}`);
/** Number of tasks in each dummy service. */
const replicas = 3;

/** The service under test. Each benchmark adds its own backends. */
export const measured = { service: idOf(0), vip: addressOf(0) } as const;

/** Configures `count` services: the one under test, plus dummy services with fake remote tasks. */
export async function setServices({ controller, network }: ServiceHost, count: number): Promise<void> {
  const services = Array.from(
    { length: count },
    (_, number): VirtualService => ({
      id: idOf(number),
      network: network.id,
      name: `service${number}`,
      aliases: [],
      vips: [addressOf(number)],
      balance: "round-robin",
      ports: [],
    }),
  );
  const tasks = services.slice(1).flatMap(({ id }) => Array.from({ length: replicas }, () => id));
  await controller.updateRemotes(
    tasks.map((service, number) => ({
      kind: "endpoint",
      endpoint: {
        id: idOf(count + number),
        network: network.id,
        node: idOf(1),
        names: [],
        addresses: [addressOf(count + number)],
        macAddress: macFromIpv4(parseIpv4(addressOf(count + number))),
        vtep: parseAddress("192.0.2.2"),
        backend: { service, weight: 1 },
      },
    })),
  );
  await controller.setServices(services);
}
