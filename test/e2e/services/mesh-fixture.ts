import assert from "node:assert/strict";
import type { TestContext } from "node:test";
import type { PortProtocol } from "../../../src/network/ports/index.ts";
import { namedNetns } from "../../support/named-netns.ts";
import { runProgram } from "../../support/peers/programs.ts";
import { families } from "../attack.ts";
import {
  neighborAddresses,
  type OverlayFixture,
  sandboxOf,
  underlayOf,
  withOverlay,
} from "../overlay-fixture.ts";
import { ask, taskPort, withFlow } from "./flow-client.ts";
import { withTaskServers } from "./task-servers.ts";
import { setWeight, vips, webOn } from "./vip-fixture.ts";

export const hostPort = 9090;

/** Tests the routing mesh on three hosts. The service's only task runs on the third. */
export function testMesh(t: TestContext, protocols: readonly PortProtocol[]): Promise<void> {
  const variants = families.flatMap((family) => protocols.map((protocol) => ({ family, protocol })));
  return withOverlay("ipv4", (fixture) =>
    withTaskServers(protocols, async (serve) => {
      const { hosts, neighbor } = fixture;
      const [one, , three] = hosts;
      await serve(namedNetns("task", three.sandbox.key), sandboxOf(3));
      await publish(fixture, protocols);
      const assertReachable = async () => {
        for (const { family, protocol } of variants)
          for (const entry of [1, 2, 3]) {
            const call = { protocol, address: underlayOf(entry)[family], port: hostPort };
            assert.equal(await ask(neighbor, call), `task ${neighborAddresses[family]}`);
          }
        for (const { host } of hosts) assert.deepEqual(await host.controller.drift(), []);
      };

      await t.test("routes the VIP to a task on another host", async () => {
        const client = namedNetns("client", one.sandbox.key);
        for (const { family, protocol } of variants)
          assert.equal(
            await ask(client, { protocol, address: vips[family] }),
            `task ${sandboxOf(1)[family]}`,
          );
      });
      await t.test("every host routes to the task and preserves the client address", assertReachable);
      for (const { family, protocol } of variants)
        await t.test(
          `a ${protocol}/${family} client can connect through two hosts from the same source port`,
          () => {
            const from = [neighborAddresses[family], 20_000] as const;
            const through = (entry: number) => ({
              protocol,
              from,
              address: underlayOf(entry)[family],
              port: hostPort,
            });
            return withFlow(neighbor, through(1), (first) =>
              withFlow(neighbor, through(2), async (second) => {
                for (const flow of [first, second, first, second])
                  assert.equal(await flow(), `task ${from[0]}`);
              }),
            );
          },
        );
      await t.test("fwmarks set by the task do not affect how its packets are routed", async () => {
        await serve(namedNetns("neighbor", neighbor.path), neighborAddresses);
        const task = namedNetns("task", three.sandbox.key);
        for (const { family, protocol } of variants)
          for (const mark of [1, 0x100, 51_820, 0x8_0000, 0x7fff_ffff])
            assert.equal(
              await ask(task, { protocol, mark, address: neighborAddresses[family] }),
              `neighbor ${underlayOf(3)[family]}`,
            );
      });
      await t.test("the task's own nftables rules can set and match marks on replies", async () => {
        const chain = (hook: string, rule: string) =>
          `chain ${hook} { type filter hook ${hook} priority 200; meta l4proto { tcp, udp, sctp } ${rule}; };`;
        const chains = [chain("output", "meta mark set 7"), chain("postrouting", "meta mark != 7 drop")];
        await runProgram(three.sandbox.key, "nft", [`table inet own { ${chains.join(" ")} }`]);
        await assertReachable();
        await runProgram(three.sandbox.key, "nft", ["delete table inet own"]);
      });
      await t.test("repair restores the task's deleted interface and its nftables table", async () => {
        await runProgram(three.sandbox.key, "ip", ["link", "delete", "eth0"]);
        assert.deepEqual(await three.host.controller.repair(), []);
        await assertReachable();
      });
      await t.test("the published port survives a restart", async () => {
        for (const { host } of [one, three]) await host.controller.close().then(() => host.open());
        await assertReachable();
      });
    }),
  );
}

/** Publishes {@link hostPort} on every host, with the third host's sandbox as the only backend. */
export async function publish({ hosts }: OverlayFixture, protocols: readonly PortProtocol[]): Promise<void> {
  const ports = protocols.map((protocol) => ({ protocol, hostPort, port: taskPort }));
  for (const { host, network } of hosts) {
    const service = { ...webOn(network), ports };
    assert.deepEqual(await host.controller.setServices([service]), []);
    const remote = host.controller.remotes(network.id).find(({ names }) => names.includes("box3"));
    const backend = { service: service.id, weight: 1 };
    if (remote === undefined) await setWeight(host, "box", 1);
    else await host.controller.updateRemotes([{ kind: "endpoint", endpoint: { ...remote, backend } }]);
  }
}
