// The fast path over emulated network cards. Unlike veths, they really segment packets and fill in checksums.

import assert from "node:assert/strict";
import { test } from "node:test";
import { macFromIpv4, parseIpv4 } from "../../../src/core/index.ts";
import { overlayOption } from "../../../src/network/drivers/index.ts";
import { needsKernel } from "../../support/needs-kernel.ts";
import { RawLink } from "../../support/packets/index.ts";
import { ownNetns, runProgram } from "../../support/peers/programs.ts";
import { withNetworkCards } from "../../support/vm/network-cards.ts";
import { type FamilyName, families } from "../attack.ts";
import { type OverlayFixture, type OverlayHost, vni, withOverlay } from "../overlay-fixture.ts";
import { until } from "../until.ts";
import { type Connection, type Route, roundTrips, untilCached, withConnections } from "./connections.ts";
import { assertNoChecksumErrors, connectPaths, linksOf } from "./paths.ts";

needsKernel("vxlan", "nftables bridge", "br_netfilter", "ESP", "network cards");

async function withCardOverlay(
  underlay: FamilyName,
  options: Readonly<Record<string, string>>,
  work: (fixture: OverlayFixture, connect: (route: Route) => Promise<Connection>) => Promise<void>,
): Promise<void> {
  const run = (fixture: OverlayFixture) => withConnections((connect) => work(fixture, connect));
  await withNetworkCards((addCard) => withOverlay(underlay, run, options, [1, 3], addCard));
  const log = await runProgram(ownNetns, "dmesg", ["--level=emerg,alert,crit,err,warn"]);
  assert.doesNotMatch(log, /WARNING:|BUG:|Call Trace|csum|checksum|e1000/);
}

/** Adds container `own` to a second, unencrypted overlay, and returns its namespace. */
async function joinPlainOverlay(
  { host: { controller }, network: first }: OverlayHost,
  own: number,
  peer: number,
) {
  const network = await controller.createNetwork("overlay", "unencrypted", {
    options: { [overlayOption.vni]: String(vni + 1) },
    ipam: { subnets: [{ subnet: "10.89.0.0/24" }] },
  });
  const sandbox = await controller.createSandbox("plain", {
    endpoints: [{ network, ipv4Address: `10.89.0.${own}` }],
  });
  const remote = controller.remotes(first.id).find(({ names }) => names.includes(`box${peer}`));
  assert.ok(remote !== undefined);
  const address = parseIpv4(`10.89.0.${peer}`);
  const changes = {
    id: sandbox.id,
    network: network.id,
    addresses: [address],
    macAddress: macFromIpv4(address),
  };
  await controller.updateRemotes([{ kind: "endpoint", endpoint: { ...remote, ...changes } }]);
  return sandbox.key;
}

for (const underlay of families) {
  test(`connections over network cards and an ${underlay} underlay are cached and stay intact`, (t) =>
    withCardOverlay(underlay, {}, async (fixture, connect) => {
      const links = linksOf(fixture);
      const paths = await connectPaths(fixture, connect);
      for (const state of ["on", "off"]) {
        const features = ["rx", "tx", "sg", "tso", "gso", "gro"].flatMap((feature) => [feature, state]);
        for (const [netns, card] of links.slice(0, 4)) {
          await runProgram(netns, "ethtool", ["-K", card, ...features]);
          const actual = await runProgram(netns, "ethtool", ["-k", card]);
          for (const feature of ["tx-checksumming", "tcp-segmentation-offload"])
            assert.ok(actual.includes(`${feature}: ${state}`), actual);
        }
        for (const { name, connection, hosts } of paths)
          await t.test(`${name}, offloads ${state}`, async () => {
            await untilCached(connection, ...hosts);
            for (const size of [1, 1300, 3001, 300_000]) await roundTrips(connection, 2, size);
          });
        for (const [netns] of links) await assertNoChecksumErrors(netns);
      }
    }));

  test(`an encrypted overlay over ${underlay} sends no plaintext while other connections are cached`, () =>
    withCardOverlay(underlay, { [overlayOption.encrypted]: "" }, async (fixture, connect) => {
      const [one, , three] = fixture.hosts;
      const [from, to] = [await joinPlainOverlay(one, 1, 3), await joinPlainOverlay(three, 3, 1)];
      const plain = await connect({ from, to, address: "10.89.0.3", port: 81 });
      const paths = await connectPaths(fixture, connect);
      const encrypted = paths.filter((path) => path.to === three.sandbox.key);
      const outbound = paths.find((path) => path.to === fixture.neighbor.path);
      assert.ok(outbound !== undefined && encrypted.some(({ name }) => name.includes("mesh")));
      const all = [...encrypted, { name: "the unencrypted overlay", connection: plain }];

      await using hub = RawLink.open(fixture.neighbor.path, "eth0");
      // The emulated card briefly stops receiving when it enters promiscuous mode.
      await until("the capture has started", async () => {
        await roundTrips(plain, 1, Buffer.from("capture check"));
        return hub.drain().some((frame) => frame.includes("capture check"));
      });
      for (let round = 0; round < 3; round++) {
        await untilCached(plain, one.host, three.host);
        const visible = [];
        for (const { name, connection } of all) {
          await roundTrips(connection, 40, Buffer.from(name));
          await roundTrips(connection, 1, Buffer.alloc(30_000, name));
          // The neighbor is also the mesh's client, and its own leg is not encrypted.
          const frames = hub
            .drain()
            .filter((frame) => frame.toString("hex", 0, 6) !== hub.mac.replaceAll(":", ""));
          assert.ok(frames.length >= 80, `the capture missed ${name}`);
          if (frames.some((frame) => frame.includes(name))) visible.push(name);
        }
        assert.deepEqual(visible, ["the unencrypted overlay"]);
        // Once a later connection with NAT is cached, the earlier ones would have been too.
        await untilCached(await connect(outbound), one.host);
      }
    }));
}
