import assert from "node:assert/strict";
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { test } from "node:test";
import { probePort, wireguardNetwork } from "../../../src/cluster/wireguard/wireguard-network.ts";
import { parseAddress } from "../../../src/core/index.ts";

test("only a sender with a port of root's is heard", async () => {
  // Addresses of their own let two runs of the tests share a machine.
  const [one, two] = [1, 2].map((last) =>
    parseAddress(`127.${(process.pid >> 8) & 255}.${process.pid & 255}.${last + 100}`),
  );
  assert.ok(one !== undefined && two !== undefined && probePort < 1024);
  let hear = (_heard: unknown) => {};
  const first = new Promise((resolve) => {
    hear = resolve;
  });
  const receiver = await wireguardNetwork.openProbeSocket(one, (from, datagram) => hear([from, ...datagram]));
  const sender = await wireguardNetwork.openProbeSocket(two, () => {});
  await assert.rejects(
    wireguardNetwork.openProbeSocket(two, () => {}),
    { code: "EADDRINUSE" },
  );
  const user = createSocket("udp4");
  await once(user.bind(0, two), "listening");
  await new Promise((sent) => user.send(Uint8Array.of(1), probePort, one, sent));
  sender.send(one, Uint8Array.of(2));
  assert.deepEqual(await first, [two, 2]);
  for (const socket of [receiver, sender, user]) socket.close();
});
