import assert from "node:assert/strict";
import type { TestContext } from "node:test";
import type { PortProtocol } from "../../../src/network/ports/index.ts";
import { type NamedNetns, namedNetns } from "../../support/named-netns.ts";
import { runProgram } from "../../support/peers/programs.ts";
import { families } from "../attack.ts";
import { uplink } from "../lan.ts";
import {
  gatewaysOf,
  neighborAddresses,
  type OverlayFixture,
  outsiderGateways,
  sandboxOf,
  underlayOf,
  withOverlay,
} from "../overlay-fixture.ts";
import { until } from "../until.ts";
import { ask, taskPort, withFlow } from "./flow-client.ts";
import { hostPort, publish } from "./mesh-fixture.ts";
import { withTaskServers } from "./task-servers.ts";
import { webOn } from "./vip-fixture.ts";

/** Tests ports published on specific host addresses, with three hosts and one task on the third. */
export function testBoundPorts(t: TestContext, protocols: readonly PortProtocol[]): Promise<void> {
  const assertOpen = async (from: NamedNetns, address: string, client = /^task /) => {
    // The userland proxy does not support SCTP.
    for (const protocol of protocols.filter((one) => one !== "sctp" || address !== "::1"))
      assert.match(await ask(from, { protocol, address, port: hostPort }), client);
  };
  const assertRefused = async (from: NamedNetns, ...addresses: readonly string[]) => {
    // ICMP errors are rate-limited, so UDP may time out instead of being refused.
    for (const address of addresses)
      for (const protocol of protocols)
        await assert.rejects(ask(from, { protocol, address, port: hostPort, timeoutMs: 300 }), address);
  };
  return withOverlay("ipv4", (fixture) =>
    withTaskServers(protocols, async (serve) => {
      const { hosts, neighbor, outsider } = fixture;
      const { host } = hosts[0];
      const [first, second] = [underlayOf(1), underlayOf(2)];
      const bind = (...selectors: readonly string[]) => bindPorts(fixture, protocols, selectors);
      await serve(namedNetns("task", hosts[2].sandbox.key), sandboxOf(3));
      await publish(fixture, protocols);

      await t.test(
        "restricts a published port to one IPv4 and one IPv6 address, preserving the client IP",
        async () => {
          await bind(first.ipv4, first.ipv6);
          for (const family of families)
            await assertOpen(neighbor, first[family], new RegExp(`^task ${neighborAddresses[family]}$`));
          await assertRefused(neighbor, second.ipv4, second.ipv6);
          await assertRefused(host.netns, "127.0.0.1", "::1", gatewaysOf(1).ipv4, gatewaysOf(1).ipv6);
        },
      );
      await t.test("a port bound to loopback is reachable only from the host itself", async () => {
        await bind("127.0.0.1", "::1");
        for (const one of hosts)
          for (const address of ["127.0.0.1", "::1"]) await assertOpen(one.host.netns, address);
        await assertRefused(host.netns, "127.0.0.2", first.ipv4);
        await assertRefused(neighbor, first.ipv4, first.ipv6);
        for (const [netns, gateway] of [
          [neighbor, first.ipv4],
          [namedNetns("outsider", outsider.key), outsiderGateways.ipv4],
        ] as const) {
          await withLoopbackVia(netns === neighbor ? neighbor.path : outsider.key, gateway, () =>
            assertRefused(netns, "127.0.0.1"),
          );
        }
      });
      await t.test("updates existing UDP flows when a port's bind addresses change", async () => {
        const added = "192.168.57.101";
        await bind(uplink);
        for (const family of families) await assertOpen(neighbor, second[family]);
        await assertRefused(host.netns, "127.0.0.1", gatewaysOf(1).ipv4);
        host.netns.exec("ip", "address", "add", `${added}/24`, "dev", uplink);
        const call = { protocol: "udp", address: added, port: hostPort, timeoutMs: 300 } as const;
        await withFlow(neighbor, call, async (flow) => {
          const responds = () =>
            flow().then(
              () => true,
              () => false,
            );
          assert.equal(await responds(), false);
          await bind(uplink);
          await until("the flow reaches the task", responds);
          await bind(first.ipv4);
          await until("the flow no longer reaches the task", async () => !(await responds()));
        });
      });
      await t.test("a port bound to a subnet survives a restart without drift", async () => {
        await bind("192.168.57.0/24");
        await host.controller.close().then(() => host.open());
        await assertOpen(neighbor, first.ipv4);
        await assertRefused(neighbor, first.ipv6);
        for (const one of hosts) assert.deepEqual(await one.host.controller.drift(), []);
      });
    }),
  );
}

async function bindPorts(
  { hosts }: OverlayFixture,
  protocols: readonly PortProtocol[],
  selectors: readonly string[],
) {
  const ports = selectors.flatMap((on) =>
    protocols.map((protocol) => ({ protocol, on, hostPort, port: taskPort })),
  );
  for (const { host, network } of hosts)
    assert.deepEqual(await host.controller.setServices([{ ...webOn(network), ports }]), []);
}

/** Runs `work` while a namespace routes 127.0.0.1 via `gateway`, as an attacker would. */
async function withLoopbackVia(netns: string, gateway: string, work: () => Promise<void>): Promise<void> {
  await runProgram(netns, "sysctl", ["-w", "net.ipv4.conf.all.route_localnet=1"]);
  await runProgram(netns, "ip", ["address", "delete", "127.0.0.1/8", "dev", "lo"]);
  await runProgram(netns, "ip", ["route", "add", "127.0.0.1", "via", gateway]);
  await work();
  await runProgram(netns, "ip", ["address", "add", "127.0.0.1/8", "dev", "lo"]);
}
