// Nodes reserve spare IPs in advance. These must be reclaimed before a subnet is reported as full.
import assert from "node:assert/strict";
import { test } from "node:test";
import { ServiceSpec } from "../../../src/api/index.ts";
import { Services } from "../../../src/services/manager/services.ts";
import { front, ServiceFixture } from "../../cluster/simulation/service-fixture.ts";

function specOf(Name: string, Network: string): ServiceSpec {
  const Container = { Command: { Args: ["serve"] }, Networks: [{ Network }] };
  return ServiceSpec.parse({ Name, Replicas: 0, Container });
}

/** The operations that allocate a service VIP on network `tiny`. */
const commands: Readonly<Record<string, (services: Services) => Promise<unknown>>> = {
  create: (services) => services.create(specOf("new", "tiny")),
  update: (services) => services.update("web", specOf("web", "tiny"), services.find("web").version),
  rollback: (services) => services.rollBack("web"),
  deploy: (services) =>
    services.deploy({ name: "shop", networks: [], services: [specOf("shop_new", "tiny")], prune: false }),
};

for (const subnet of ["10.50.0.0/28", "fd50::/124"])
  test(`reclaims unused IPs from nodes when ${subnet} has none left for a service VIP`, async () => {
    for (const [name, command] of Object.entries(commands)) {
      const fixture = await ServiceFixture.create();
      const { cluster } = fixture;
      const services = Services.of(fixture.manager);
      const tiny = { ...front, name: "tiny", ipv6: subnet.includes(":"), subnets: [{ subnet }] };
      await cluster.during(fixture.host(1).node.networks.create(tiny));
      await cluster.during(services.create(specOf("web", "tiny")));
      await cluster.during(services.update("web", specOf("web", "front"), services.find("web").version));
      await fixture.pass(5);
      for (const { controller } of cluster.hosts)
        await cluster.during(
          controller.createSandbox("box", { endpoints: [{ network: controller.network("tiny") }] }),
        );
      await fixture.pass(1);
      await assert.doesNotReject(cluster.during(command(services)), name);
    }
  });

test("the subnet-full error names an unreachable node whose unused IPs cannot be reclaimed", async () => {
  const fixture = await ServiceFixture.create();
  const { cluster } = fixture;
  const tiny = { ...front, name: "tiny", subnets: [{ subnet: "10.50.0.0/30" }] };
  await cluster.during(fixture.host(1).node.networks.create(tiny));
  await fixture.pass(1);
  const { controller } = fixture.host(3);
  await cluster.during(
    controller.createSandbox("box", { endpoints: [{ network: controller.network("tiny") }] }),
  );
  await fixture.host(3).powerOff();
  await fixture.pass(20);
  const message =
    /holds the most addresses \(2\)\. Node host3 is not ready and cannot release its unused addresses\. Start or remove it$/;
  await assert.rejects(cluster.during(Services.of(fixture.manager).create(specOf("new", "tiny"))), message);
  const other = fixture.host(2).controller;
  await assert.rejects(
    cluster.during(other.createSandbox("late", { endpoints: [{ network: other.network("tiny") }] })),
    message,
  );
});
