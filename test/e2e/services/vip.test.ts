import assert from "node:assert/strict";
import { test } from "node:test";
import { namedNetns } from "../../support/named-netns.ts";
import { runProgram } from "../../support/peers/programs.ts";
import { families } from "../attack.ts";
import { ask, withFlow } from "./flow-client.ts";
import { taskOf } from "./task-servers.ts";
import { flowsPerTask, setWeight, vips, webOn, withVip } from "./vip-fixture.ts";

const calls = families.flatMap((family) =>
  (["tcp", "udp"] as const).map((protocol) => ({ family, protocol, address: vips[family] })),
);

test("a VIP load-balances flows across its tasks", (t) =>
  withVip(async ({ host, network, client, a }) => {
    await t.test("rejects connections when the service has no tasks", async () => {
      // For UDP, a local reject rule makes the send call itself fail with EPERM.
      for (const call of calls)
        await assert.rejects(ask(client, call), {
          errnoName: call.protocol === "tcp" ? "ECONNREFUSED" : "EPERM",
        });
    });
    await t.test("TCP, UDP and ping reach a task, which sees the client's address", async () => {
      await setWeight(host, "a", 1);
      for (const from of [client, a])
        for (const call of calls) assert.equal(await ask(from, call), `a ${from[call.family]}`);
      for (const family of families)
        await runProgram(client.path, "busybox", ["ping", "-c", "1", "-W", "30", vips[family]]);
    });
    await t.test("distributes flows according to task weights", async () => {
      await setWeight(host, "b", 3);
      for (const family of families) {
        // Of every 17 flows, 16 are assigned round-robin and one goes to a random slot.
        const found = await flowsPerTask(client, 17, { address: vips[family] });
        assert.ok(found.a === 4 || found.a === 5, JSON.stringify(found));
      }
    });
    await t.test(
      "drops no connections when backend weights only partly fill the nftables load balancing map",
      async () => {
        await setWeight(host, "a", 15);
        await setWeight(host, "b", 16); // they fill 31 of 48 slots
        for (const family of families) {
          const { a = 0, b = 0 } = await flowsPerTask(client, 128, { address: vips[family] });
          assert.ok(a >= 30 && b >= 30, `${a} and ${b}`); // both get a share
        }
      },
    );
    await t.test("client affinity sends all of a client's flows to one task", async () => {
      await host.controller.setServices([{ ...webOn(network), balance: "client" }]);
      assert.deepEqual(Object.values(await flowsPerTask(client, 10)), [10]);
    });
    await t.test("a sandbox gets VIP rules only for the networks it is attached to", async () => {
      const other = await host.controller.createNetwork("bridge", "other");
      const outsider = await host.controller.createSandbox("outsider", { endpoints: [{ network: other }] });
      const hasVip = async () =>
        (await runProgram(outsider.key, "nft", ["list", "ruleset"])).includes(vips.ipv4);
      assert.equal(await hasVip(), false);
      const endpoint = await network.createEndpoint("visit");
      await endpoint.join(outsider);
      assert.equal(await hasVip(), true);
      await endpoint.leave();
      await host.controller.idle();
      assert.equal(await hasVip(), false);
    });
    assert.deepEqual(await host.controller.drift(), []);
  }));

test("a service VIP is reachable through a container that acts as a router", () =>
  withVip(async ({ host, client: gateway }) => {
    const { controller } = host;
    const ipam = { subnets: [{ subnet: "10.89.0.0/24" }, { subnet: "fd89::/64" }] };
    const network = await controller.createNetwork("bridge", "lan", { ipv6: true, internal: true, ipam });
    const inner = { ipv4Address: "10.89.0.9", ipv6Address: "fd89::9" };
    await (await network.createEndpoint("inner", inner)).join(controller.sandbox("client"));
    const { key } = await controller.createSandbox("behind", { endpoints: [{ network }] });
    for (const via of Object.values(inner))
      await runProgram(key, "ip", ["route", "add", "default", "via", via]);
    await runProgram(gateway.path, "sysctl", ["net.ipv4.ip_forward=1", "net.ipv6.conf.all.forwarding=1"]);
    const masquerade = "chain out { type nat hook postrouting priority 100; masquerade; }";
    await runProgram(gateway.path, "nft", [`table inet own { ${masquerade}; }`]);
    const behind = namedNetns("behind", key);
    await setWeight(host, "a", 1);
    for (const call of calls) assert.equal(await ask(behind, call), `a ${gateway[call.family]}`);
    await controller.sandbox("a").endpoints()[0]?.leave();
    for (const call of calls) await assert.rejects(ask(behind, call), { errnoName: "ECONNREFUSED" });
  }));

for (const family of families)
  test(`${family} flows stay on a draining task but move off a deleted one`, () =>
    withVip(async ({ host, client }) => {
      const address = vips[family];
      await setWeight(host, "a", 1);
      await withFlow(client, { address }, (tcp) =>
        withFlow(client, { address, protocol: "udp" }, async (udp) => {
          for (const flow of [tcp, udp]) assert.equal(taskOf(await flow()), "a");
          await setWeight(host, "b", 1);
          await setWeight(host, "a", 0);
          await host.controller.idle();
          assert.deepEqual(await flowsPerTask(client, 4, { address }), { b: 4 });
          for (const flow of [tcp, udp]) assert.equal(taskOf(await flow()), "a");

          await host.controller.sandbox("a").delete();
          await host.controller.idle();
          assert.equal(taskOf(await udp()), "b");
          await assert.rejects(tcp(), { errnoName: "ECONNRESET" });
        }),
      );
    }));

test("does not flush the conntrack entries of a new task that reuses a removed task's address", () =>
  withVip(async ({ host, client, network }) => {
    const call = { address: vips.ipv4 };
    const leave = () =>
      host.controller.sandbox("b").endpoints()[0]?.setBackend({ service: network.id, weight: 1 });
    await setWeight(host, "a", 1);
    await flowsPerTask(client, 1);
    // Conntrack cleanup is throttled, so removing the task twice leaves a cleanup pending.
    for (let round = 0; round < 2; round++) {
      await setWeight(host, "b", 1);
      await leave();
    }
    await setWeight(host, "b", 1);
    await flowsPerTask(client, 4, { ...call, protocol: "udp" });
    await host.controller.idle();
    const flows = await runProgram(client.path, "conntrack", ["-L", "-p", "udp"]);
    assert.equal(flows.trim().split("\n").length, 4);
    assert.deepEqual(Object.keys(await flowsPerTask(client, 4)).sort(), ["a", "b"]);
  }));
