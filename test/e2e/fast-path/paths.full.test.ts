// Real TCP connections on every path, with the fast path on the first and third hosts.

import assert from "node:assert/strict";
import { test } from "node:test";
import { overlayOption } from "../../../src/network/drivers/index.ts";
import { needsKernel } from "../../support/needs-kernel.ts";
import { runProgram } from "../../support/peers/programs.ts";
import { families } from "../attack.ts";
import { neighborAddresses, sandboxOf, underlayOf, withOverlay } from "../overlay-fixture.ts";
import { hitsOf, roundTrips, transfer, untilCached, withConnections } from "./connections.ts";
import { assertNoChecksumErrors, connectPaths, linksOf } from "./paths.ts";

needsKernel("vxlan", "nftables bridge", "br_netfilter");

for (const underlay of families)
  test(`connections over an ${underlay} underlay are cached and stay intact`, (t) =>
    withOverlay(
      underlay,
      (fixture) =>
        withConnections(async (connect) => {
          const links = linksOf(fixture);
          const paths = await connectPaths(fixture, connect);
          // With offloads, veths never compute or verify checksums. Turn them off on the hosts, and then everywhere.
          for (const count of [0, 3, links.length]) {
            for (const [netns, link] of links.slice(0, count))
              await runProgram(netns, "ethtool", ["-K", link, "tx", "off", "rx", "off", "gro", "on"]);
            for (const { name, connection, hosts } of paths)
              await t.test(`${name}, ${count} links without offloads`, async () => {
                await untilCached(connection, ...hosts);
                for (const size of [1, 1300, 3001, 1_000_000]) await roundTrips(connection, 2, size);
              });
            for (const [netns] of links) await assertNoChecksumErrors(netns);
          }
          for (const { host } of fixture.hosts) assert.deepEqual(await host.controller.drift(), []);
        }),
      {},
      [1, 3],
    ));

test("lan networks and packets to nodes take the normal path", () =>
  withOverlay(
    "ipv4",
    ({ hosts: [one, two], neighbor, outsider }) =>
      withConnections(async (connect) => {
        const open = (from: string, to: string, address: string) => connect({ from, to, address, port: 81 });
        for (const family of families) {
          const untilNewConnectionCached = async () =>
            untilCached(await open(outsider.key, neighbor.path, neighborAddresses[family]), one.host);
          const lan = [
            await open(one.sandbox.key, two.sandbox.key, sandboxOf(2)[family]),
            await open(one.sandbox.key, neighbor.path, neighborAddresses[family]),
          ];
          const toNode = await open(outsider.key, two.host.netns.path, underlayOf(2).ipv4);
          for (const connection of [...lan, toNode]) await roundTrips(connection, 40);
          // Once a later connection is cached, the earlier ones would have been too.
          await untilNewConnectionCached();
          const before = hitsOf(one.host);
          for (const connection of lan) await roundTrips(connection, 100);
          assert.ok(hitsOf(one.host) - before < 5); // allow for delayed ACKs on other connections

          one.host.netns.exec(
            "nft",
            `table ip count { chain forward { type filter hook forward priority 0; ip daddr ${underlayOf(2).ipv4} counter; }; }`,
          );
          await untilNewConnectionCached();
          for (let sent = 0; sent < 100; sent++) await transfer(toNode.client, toNode.server, 10);
          assert.match(one.host.netns.exec("nft", "list table ip count"), /packets 1\d\d /);
          one.host.netns.exec("nft", "delete table ip count");
        }
      }),
    { [overlayOption.lan]: "true" },
    [1, 2],
  ));
