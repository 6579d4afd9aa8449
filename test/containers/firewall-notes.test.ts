import assert from "node:assert/strict";
import type { ContainerCreateInput } from "../../src/api/index.ts";
import { parseAddress } from "../../src/core/index.ts";
import { diagnose } from "../../src/diagnostics/index.ts";
import { bridgeOption } from "../../src/network/drivers/index.ts";
import { closedFirewall, FixedFacts } from "../linux/facts/fixed-facts.ts";
import { type ContainerFixture, containerTest, withCommand } from "./container-fixture.ts";

function enable({ world }: ContainerFixture, firewall: "ufw" | "other"): FixedFacts {
  const { facts } = world.bare;
  assert.ok(facts instanceof FixedFacts);
  facts.firewalls = [closedFirewall(firewall)];
  return facts;
}

/** Creates a container and returns the ports that its note names. */
async function noted(
  { manager }: ContainerFixture,
  name: string,
  input: Partial<ContainerCreateInput>,
  start = true,
) {
  const { Notes = [] } = await manager.createContainer(withCommand(name, input), { start });
  return Notes.flatMap((text) => /closes (\S+)/.exec(text)?.[1] ?? []).join();
}

async function doctorOf({ world: { controller, bare } }: ContainerFixture, docker = []) {
  const none = async () => [];
  const daemon = {
    controller,
    dns: [],
    usedByOthers: () => [],
    docker: async () => docker,
    names: none,
    engines: none,
  };
  return (await diagnose(bare.facts, daemon))
    .filter(({ Reason }) => Reason.startsWith("published-ports/firewall-"))
    .map(({ Level, Subject, Args }) => `${Level} ${Subject} ${Args.ports}`);
}

for (const start of [true, false])
  containerTest(
    `notes a ${start ? "running" : "created"} container's ports that ufw closes`,
    async (fixture) => {
      const { controller } = fixture.world;
      await controller.createNetwork("bridge", "local", {
        options: { [bridgeOption.hostBindingIpv4]: "127.0.0.1" },
      });
      await controller.createNetwork("bridge", "inside", { internal: true });
      assert.equal(await noted(fixture, "early", { Ports: ["79:80"] }, false), "");
      enable(fixture, "ufw");
      const on = (Network: string) => ({ Ports: ["83:80"], Networks: [{ Network }] });
      assert.equal(
        await noted(fixture, "open", { Ports: ["80-81:80-81", "127.0.0.1:82:82"] }, start),
        "80-81/tcp",
      );
      assert.equal(await noted(fixture, "local", on("local"), start), "");
      assert.equal(await noted(fixture, "inside", on("inside"), start), "");
      assert.deepEqual(await doctorOf(fixture), start ? ["note open 80-81/tcp"] : []);
    },
  );

containerTest("notes a random port once it is known", async (fixture) => {
  enable(fixture, "ufw");
  assert.match(await noted(fixture, "web", { Ports: ["80"] }), /^\d{5}\/tcp$/);
});

containerTest("notes the ports that any other firewall may close", async (fixture) => {
  enable(fixture, "other");
  assert.equal(await noted(fixture, "web", { Ports: ["80:80"] }), "80/tcp");
  assert.deepEqual(await doctorOf(fixture), ["note web 80/tcp"]);
});

containerTest("doctor notes the ports that Docker publishes outside of weft's networks", async (fixture) => {
  enable(fixture, "ufw");
  const on = (address: string) => [{ protocol: "tcp", hostPort: 5432, hostAddress: parseAddress(address) }];
  const docker = [
    { name: "open", ports: on("0.0.0.0") },
    { name: "local", ports: on("127.0.0.1") },
  ];
  assert.deepEqual(await doctorOf(fixture, docker), ["note open 5432/tcp"]);
});

containerTest(
  "refuses to publish a closed port on a kernel that would bypass the firewall",
  async (fixture) => {
    const facts = enable(fixture, "ufw");
    facts.missing.set("nftables dup", { advice: "" });
    facts.firewalls = [];
    await noted(fixture, "early", { Ports: ["79:80"] });
    enable(fixture, "ufw");
    await assert.rejects(noted(fixture, "web", { Ports: ["80:80"] }), {
      code: "FEATURE_MISSING",
      message: /cannot publish 80\/tcp.*`ufw allow 80\/tcp`/,
    });
    assert.equal(await noted(fixture, "web", { Ports: ["127.0.0.1:80:80"] }), "");
    assert.deepEqual(await doctorOf(fixture), ["problem early 79/tcp"]);
  },
);
