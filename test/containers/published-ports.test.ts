import assert from "node:assert/strict";
import { suite } from "node:test";
import type { ContainerCreateInput } from "../../src/api/index.ts";
import { summaryView } from "../../src/containers/container-view.ts";
import { portFindings } from "../../src/diagnostics/doctor/port-findings.ts";
import { bridgeOption } from "../../src/network/drivers/index.ts";
import { FixedFacts } from "../linux/facts/fixed-facts.ts";
import { type ContainerFixture, containerTest, withCommand } from "./container-fixture.ts";

const routed4 = { [bridgeOption.gatewayModeIpv4]: "routed" };
const routed6 = { [bridgeOption.gatewayModeIpv6]: "routed" };

async function createNetworks({ world }: ContainerFixture): Promise<void> {
  const { controller, hand } = world;
  hand.addUplink("up0");
  const subnets = (...texts: readonly string[]) => ({
    ipam: { subnets: texts.map((subnet) => ({ subnet })) },
  });
  await controller.createNetwork("bridge", "inside", { internal: true });
  await controller.createNetwork("macvlan", "lan", {
    options: { parent: "up0" },
    ipam: { subnets: [{ subnet: "192.0.2.0/24", gateway: "192.0.2.1" }] },
  });
  await controller.createNetwork("bridge", "routed", { options: routed4, ...subnets("10.1.0.0/24") });
  await controller.createNetwork("bridge", "mixed", {
    options: routed6,
    ipv6: true,
    ...subnets("10.2.0.0/24", "fd00:2::/64"),
  });
}

/** Runs a container and returns its warnings, its ports and the number of `weft doctor` findings. */
async function publish(fixture: ContainerFixture, networks: string, input: Partial<ContainerCreateInput>) {
  const { manager, world } = fixture;
  const Networks = networks.split(" ").map((Network) => ({ Network }));
  const mode = networks === "none" || networks === "host";
  const where = mode ? { NetworkMode: networks } : { Networks };
  const { Id, Warnings } = await manager.createContainer(withCommand("web", { ...where, ...input }), {
    start: true,
  });
  const record = fixture.record(Id);
  const { Ports } = summaryView(
    { record, model: manager.openSandboxes.get(record.id), networkName: String, hasNamespace: true },
    0,
  );
  const findings = portFindings(new FixedFacts(), world.controller.sandboxes());
  await manager.removeContainer(Id, { force: true });
  await world.settle();
  return { Warnings, Ports, findings: findings.length };
}

suite("published ports", () => {
  containerTest("refuses a port or address that the host network can't honor", async (fixture) => {
    for (const port of ["8080:80", "127.0.0.1:80:80", "[::1]::80"])
      await assert.rejects(publish(fixture, "host", { Ports: [port] }), /at every address/);
  });

  containerTest("warns when no attached network can publish ports", async (fixture) => {
    await createNetworks(fixture);
    const discarded = "Published ports are discarded when using";
    const lan = "the macvlan network lan, where the container is directly reachable at its own address";
    const causes: readonly (readonly [networks: string, cause: string])[] = [
      ["inside", "the internal network inside"],
      ["lan", lan],
      ["inside lan", `the internal network inside and ${lan}`],
      ["none", "none network mode"],
      ["host", "host network mode"],
    ];
    for (const [networks, cause] of causes) {
      const found = await publish(fixture, networks, { Ports: ["80:80"] });
      const findings = networks === "host" ? 0 : 1;
      assert.deepEqual(found, { Warnings: [`${discarded} ${cause}`], Ports: "", findings });
    }
    assert.deepEqual((await publish(fixture, "inside", {})).Warnings, []);
    const both = await publish(fixture, "inside bridge", { Ports: ["8080:80"] });
    assert.deepEqual(both, { Warnings: [], Ports: "0.0.0.0:8080->80/tcp, [::]:8080->80/tcp", findings: 0 });
    const viaLan = await publish(fixture, "lan routed", { Ports: ["8080:80"] });
    assert.deepEqual(viaLan, { Warnings: [], Ports: "", findings: 1 }, "the default route is via lan");
  });

  containerTest("lists ports on routed networks with the container's address", async (fixture) => {
    await createNetworks(fixture);
    const listed: readonly (readonly [network: string, ports: readonly string[], text: string])[] = [
      ["routed", ["8080:80", "8081:80", "53/udp"], "10.1.0.2:80->80/tcp, 10.1.0.2:53->53/udp"],
      ["mixed", ["8080:80"], "0.0.0.0:8080->80/tcp, [fd00:2::2]:80->80/tcp"],
      ["mixed", ["[::]::80"], "[fd00:2::2]:80->80/tcp"],
      ["routed", ["127.0.0.1:8080:80", "81"], "10.1.0.2:81->81/tcp"],
    ];
    for (const [network, Ports, text] of listed)
      assert.equal((await publish(fixture, network, { Ports: [...Ports] })).Ports, text);
  });
});
