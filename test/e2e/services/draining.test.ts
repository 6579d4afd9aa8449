import assert from "node:assert/strict";
import { test } from "node:test";
import { namedNetns } from "../../support/named-netns.ts";
import { needsKernel } from "../../support/needs-kernel.ts";
import { runProgram } from "../../support/peers/programs.ts";
import { sandboxOf, underlayOf, withOverlay } from "../overlay-fixture.ts";
import { ask, withFlow } from "./flow-client.ts";
import { hostPort, publish } from "./mesh-fixture.ts";
import { taskOf, withTaskServers } from "./task-servers.ts";
import { vips } from "./vip-fixture.ts";

needsKernel("vxlan", "nftables bridge");

test("a draining service keeps its connections and accepts no new ones", () =>
  withOverlay("ipv4", (fixture) =>
    withTaskServers(["tcp"], async (serve) => {
      const { hosts, neighbor } = fixture;
      const [one, two, three] = hosts;
      const meshCall = { address: underlayOf(2).ipv4, port: hostPort };
      await serve(namedNetns("task", three.sandbox.key), sandboxOf(3));
      for (const [client, call] of [
        [neighbor, meshCall],
        [namedNetns("proxy client", two.host.netns.path), { address: "::1", port: hostPort }],
        [namedNetns("VIP client", one.sandbox.key), { address: vips.ipv6 }],
      ] as const) {
        await publish(fixture, ["tcp"]);
        await withFlow(client, call, async (connection) => {
          assert.equal(taskOf(await connection()), "task");
          for (const { host } of hosts) {
            assert.deepEqual(await host.controller.setServices([], () => true), []);
            await host.controller.idle();
          }
          assert.equal(taskOf(await connection()), "task");
        });
      }
      await assert.rejects(ask(neighbor, meshCall), { errnoName: "ECONNREFUSED" });
      assert.ok(!(await runProgram(one.sandbox.key, "nft", ["list", "ruleset"])).includes(vips.ipv4));
      for (const { host } of hosts) assert.deepEqual(await host.controller.drift(), []);
    }),
  ));
