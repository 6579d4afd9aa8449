import { test } from "node:test";
import {
  type Id,
  macFromIpv4,
  newId,
  parseAddress,
  parseIpv4,
  systemRandom,
} from "../../../src/core/index.ts";
import { overlayOption } from "../../../src/network/drivers/index.ts";
import { assertFlatWork, type Work, WorkCounter } from "../../support/work-count.ts";
import { overlayFacts } from "../drivers/overlay/overlay-facts.ts";
import { type World, withLinux } from "./world.ts";

function atMost(requests: number, dumped: number, commits: number, writes: number): Work {
  return {
    "netlink requests": requests,
    "dumped objects": dumped,
    "store commits": commits,
    "store writes": writes,
  };
}

const limits = {
  "create a network": atMost(20, 10, 2, 3),
  "create a sandbox with an endpoint": atMost(30, 0, 2, 5),
  "connect to a network": atMost(12, 0, 2, 3),
  "connect and publish a port": atMost(20, 0, 2, 4),
  "connect to an unused overlay network": atMost(200, 55, 2, 3),
  "add a remote endpoint": atMost(10, 0, 1, 1),
  "delete a sandbox": atMost(8, 2, 4, 6),
  "delete a network": atMost(16, 0, 2, 3),
};

function remoteEndpoint(network: Id) {
  const address = parseIpv4("10.99.0.200");
  const [id, node] = [newId(systemRandom), newId(systemRandom)];
  const route = { addresses: [address], macAddress: macFromIpv4(address), vtep: parseAddress("192.0.2.2") };
  return { id, network, node, names: ["far"], ...route };
}

async function testHost(world: World, counter: WorkCounter): Promise<void> {
  const { controller } = world;
  const addNetworks = async (prefix: string, count: number) => {
    for (let i = 0; i < count; i++) {
      const network = await controller.createNetwork("bridge", prefix + i);
      await controller.createSandbox(prefix + i, { endpoints: [{ network }], ports: ["80"] });
    }
  };
  await addNetworks("first", 1);

  await assertFlatWork({
    counter,
    limits,
    settle: () => world.settle(),
    grow: () => addNetworks("other", 8),
    round: async (measure) => {
      const network = await measure("create a network", () => controller.createNetwork("bridge", "app"));
      const box = await measure("create a sandbox with an endpoint", () =>
        controller.createSandbox("box", { endpoints: [{ network }] }),
      );
      const [client, server] = [
        await controller.createSandbox("client"),
        await controller.createSandbox("server", { ports: ["8080:80"] }),
      ];
      await measure("connect to a network", () => client.connect(network));
      await measure("connect and publish a port", () => server.connect(network));

      const overlay = await controller.createNetwork("overlay", "wide", {
        options: { [overlayOption.vni]: "70000" },
        ipam: { subnets: [{ subnet: "10.99.0.0/24" }] },
      });
      await measure("connect to an unused overlay network", () => client.connect(overlay));
      await measure("add a remote endpoint", () =>
        controller.updateRemotes([{ kind: "endpoint", endpoint: remoteEndpoint(overlay.id) }]),
      );

      await measure("delete a sandbox", () => box.delete());
      for (const one of [client, server, overlay]) await one.delete();
      await measure("delete a network", () => network.delete());
    },
  });
}

test("the work of an operation on one host doesn't grow with the number of networks and sandboxes", (t) =>
  withLinux((world) => testHost(world, new WorkCounter(t)), { overlay: overlayFacts() }));
