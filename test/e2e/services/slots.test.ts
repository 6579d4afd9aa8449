import assert from "node:assert/strict";
import { test } from "node:test";
import { type Id, macFromIpv4, parseAddress, parseIpv4 } from "../../../src/core/index.ts";
import { mayHaveFlows } from "../../../src/linux/kernel/native/used-tasks.ts";
import { NETLINK_NETFILTER, NetlinkSocket } from "../../../src/linux/kernel/netlink/socket.ts";
import { bindUdp, closed } from "../../network/ports/netns-sockets.ts";
import { runProgram } from "../../support/peers/programs.ts";
import { withFlow } from "./flow-client.ts";
import { flowsPerTask, setWeight, vips, webOn, withVip } from "./vip-fixture.ts";

test("spreads flows evenly as a service grows and shrinks", () =>
  withVip(async ({ host: { controller }, network, client }) => {
    const task = (number: number, weight: number) => {
      const address = parseIpv4(`10.88.0.${100 + number}`);
      const id = String(number).padStart(64, "0") as Id; // 64 hexadecimal digits
      const location = { node: id, vtep: parseAddress("192.0.2.2"), macAddress: macFromIpv4(address) };
      const backend = { service: webOn(network).id, weight };
      const endpoint = { ...location, id, network: network.id, names: [], addresses: [address], backend };
      return { kind: "endpoint", endpoint } as const;
    };
    // Deliver the datagrams locally, so that they don't wait for ARP replies from tasks that don't exist.
    await runProgram(client.path, "ip", ["route", "add", "local", "10.88.0.96/27", "dev", "lo"]);
    // These counts leave the most slots empty.
    for (const count of [7, 25, 13]) {
      await controller.updateRemotes(Array.from({ length: 25 }, (_, i) => task(24 - i, i < count ? 1 : 0)));
      await runProgram(client.path, "conntrack", ["-F"]);
      const socket = await bindUdp(client, client.ipv4);
      for (let port = 1; port <= 100 * count; port++)
        await new Promise((sent) => socket.send("", port, vips.ipv4, sent));
      await closed(socket);
      const flows = await runProgram(client.path, "conntrack", ["-L", "-p", "udp"]);
      const shares = Array.from(
        { length: count },
        (_, i) => flows.split(`src=10.88.0.${124 - i} `).length - 1,
      );
      assert.equal(
        shares.reduce((sum, share) => sum + share),
        100 * count,
      );
      // The kernel picks about half of the slots at random. The margin is seven standard deviations.
      assert.ok(
        shares.every((share) => Math.abs(share - 100) < 50),
        String(shares),
      );
      assert.deepEqual(await controller.drift(), []);
    }
  }));

test("a restart that reorders the slots keeps connections open and leaves no drift", () =>
  withVip(async ({ host, client }) => {
    for (const name of ["b", "a"]) await setWeight(host, name, 1);
    await withFlow(client, { address: vips.ipv4 }, async (send) => {
      const reply = await send();
      await host.controller.close();
      await host.open();
      assert.equal(await send(), reply);
    });
    assert.deepEqual(await host.controller.drift(), []);
    assert.deepEqual(await flowsPerTask(client, 4), { a: 2, b: 2 });
  }));

for (const [name, family, table] of [
  ["ipv4", 4, "ip weft-services"],
  ["ipv6", 6, "ip6 weft-services"],
] as const)
  test(`skips the ${name} conntrack scan only if the container is known not to have used the task`, () =>
    withVip(async ({ host, client, a, b }) => {
      const nft = (input: string) => runProgram(client.path, "nft", ["-f", "-"], { input });
      await setWeight(host, "a", 1);
      await flowsPerTask(client, 1, { address: vips[name] });
      const flows = {
        effect: "delete-flows",
        netns: client.path,
        family,
        originalAddress: parseAddress(vips[name]),
        isSandboxVip: true,
      } as const;
      using socket = client.run(() => NetlinkSocket.open(NETLINK_NETFILTER));
      const scans = () =>
        [a, b].map((task) =>
          mayHaveFlows(socket, family, [{ ...flows, replySource: parseAddress(task[name]) }]),
        );
      assert.deepEqual(scans(), [true, false]);
      const prefix = family === 4 ? "10.0." : "::10.0.";
      const others = Array.from({ length: 1023 }, (_, i) => `${vips[name]} . ${prefix}${i >> 8}.${i & 255}`);
      await nft(`add element ${table} used-tasks { ${others.join()} }`);
      assert.deepEqual(scans(), [true, true], "the set is full");
      await nft(`delete table ${table}`);
      assert.deepEqual(scans(), [true, true], "the set is missing");
      await host.controller.repair();
      assert.deepEqual(scans(), [true, true], "the set is younger than the connection");
    }));

test("nft can load its own listing of a container's VIP rules", () =>
  withVip(async ({ host, client }) => {
    await setWeight(host, "a", 1);
    await flowsPerTask(client, 1);
    for (const table of ["table ip weft-services", "table ip6 weft-services"]) {
      const listing = await runProgram(client.path, "nft", [`list ${table}`]);
      await runProgram(client.path, "nft", [`delete ${table}`]);
      await runProgram(client.path, "nft", ["-f", "-"], { input: listing });
    }
    assert.deepEqual(await flowsPerTask(client, 1), { a: 1 });
  }));
