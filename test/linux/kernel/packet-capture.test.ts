import assert from "node:assert/strict";
import { test } from "node:test";
import { PacketCapture } from "../../../src/linux/kernel/index.ts";
import { withNetns } from "../../support/netns-fixture.ts";
import { sendFrom } from "../../support/packets/index.ts";

for (const address of ["127.0.0.1", "::1"])
  test(`captures full packets on ${address}, only to and from the selected ports`, () =>
    withNetns(1, async ([host]) => {
      host.exec("ip", "link", "set", "lo", "up");
      await using capture = new PacketCapture(host.path, [53, 80]);
      const send = (text: string, sourcePort: number, port: number, hasOptions = false) =>
        sendFrom(host.path, { address, port, sourcePort, hasOptions }, Buffer.from(text.padStart(9000)));
      send("to", 1000, 80);
      send("neither", 1000, 81);
      send("from", 53, 1000, address !== "::1");
      const seen = new Set<string>();
      for (let packet = capture.next(); packet !== undefined; packet = capture.next()) {
        assert.equal(packet.length, packet.data.length);
        seen.add(packet.data.subarray(-10).toString().trim());
      }
      assert.deepEqual([[...seen], capture.drops()], [["to", "from"], 0]);
    }));
