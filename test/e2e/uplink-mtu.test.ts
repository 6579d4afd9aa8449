import assert from "node:assert/strict";
import { test } from "node:test";
import { handedOverLink } from "../../src/network/cnm/index.ts";
import { withHost } from "./test-host.ts";
import { until } from "./until.ts";
import { joinToHost, outsideAddresses } from "./uplink.ts";

const indexOf = (link: string) => link.split(":")[0];

test("running containers follow the uplink's MTU and keep their interfaces", () =>
  withHost(
    async (host) => {
      const ip = (command: string) => host.netns.exec("ip", ...command.split(" "));
      ip("link set up0 mtu 1400");
      const network = await host.controller.createNetwork("bridge", "net");
      const own = await host.controller.createSandbox("own", { endpoints: [{ network }] });

      // Mimic Docker, which moves and configures the interface itself.
      const docker = await host.controller.createSandbox("docker", {
        netnsPath: host.far.path,
        handover: true,
        endpoints: [{ network, handover: { ipv6Route: false } }],
      });
      const endpoint = docker.endpoints()[0]?.record() ?? assert.fail();
      ip(`link set ${handedOverLink(endpoint)} netns ${host.far.path} name eth0`);
      for (const { address } of endpoint.addresses)
        host.far.exec("ip", "address", "add", address, "dev", "eth0");
      host.far.exec("ip", "link", "set", "eth0", "up");
      assert.ok(await docker.followEngine());

      const links = async () => [
        await host.output(own, "ip", "link", "show", "eth0"),
        host.far.exec("ip", "link", "show", "eth0"),
        ip("link show type bridge"),
      ];
      const before = await links();
      for (const [command, mtu] of [
        [`route add default via ${outsideAddresses.ipv4}`, 1400],
        ["link set up0 mtu 9000", 1500],
        [`route replace default via ${outsideAddresses.ipv4} mtu 1200`, 1200],
        [`route replace default via ${outsideAddresses.ipv4}`, 1500],
        [`route add default via ${outsideAddresses.ipv4} mtu 1280 table 52`, 1500],
        ["link set up0 mtu 1450", 1450],
        ["rule add lookup 52", 1280],
        ["rule del lookup 52", 1450],
      ] as const) {
        ip(command);
        await until(`the MTU is ${mtu}`, async () =>
          (await links()).every((link) => link.includes(` mtu ${mtu} `)),
        );
      }
      await until("there is no drift", async () => (await host.controller.drift()).length === 0);
      assert.deepEqual((await links()).map(indexOf), before.map(indexOf));
    },
    { selfRepair: true, prepare: joinToHost },
  ));
