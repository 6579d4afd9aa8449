import assert from "node:assert/strict";
import { test } from "node:test";
import { frame, packet, tcp } from "../../support/packets/index.ts";
import { linkOf, RawLink } from "../../support/packets/raw-link.ts";
import { withFlow } from "./flow-client.ts";
import { setWeight, vips, withVip } from "./vip-fixture.ts";

const clientPort = 40_000;

for (const [family, tcpOffset] of [
  ["ipv4", 34],
  ["ipv6", 54],
] as const)
  test(`an out-of-window segment doesn't reset an ${family} connection through a VIP`, () =>
    withVip(async ({ host, client, a }) => {
      await setWeight(host, "a", 1);
      await using link = RawLink.open(a.path, "eth0");
      await withFlow(client, { address: vips[family], from: [client[family], clientPort] }, async (send) => {
        const reply = await send();
        const last = link
          .drain()
          .map((one) => one.subarray(tcpOffset))
          .findLast((one) => one.length >= 20 && one.readUInt16BE(0) === clientPort);
        assert.ok(last !== undefined);
        // A reset only counts if it has the exact sequence number, which it copies from `acknowledges`.
        const dataLength = last.length - (last.readUInt8(12) >> 4) * 4;
        const stray = tcp(80, clientPort, ["ack"], "stray", {
          sequence: (last.readUInt32BE(8) + 10_000_000) >>> 0,
          acknowledges: (last.readUInt32BE(4) + dataLength) >>> 0,
        });
        const macs = { from: link.mac, to: linkOf(client.path, "eth0").mac };
        link.send(frame(macs, packet({ source: a[family], target: client[family] }, stray)));
        assert.equal(await send(), reply);
      });
    }));
