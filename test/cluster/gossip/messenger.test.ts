import assert from "node:assert/strict";
import { test } from "node:test";
import { Cipher } from "../../../src/cluster/gossip/cipher.ts";
import { encode } from "../../../src/cluster/gossip/messages.ts";
import { SecureStream } from "../../../src/cluster/gossip/secure-stream.ts";
import type { Stream } from "../../../src/cluster/gossip/transport/index.ts";
import { addressOf, GossipCluster, gossipKey, socketOf } from "./gossip-cluster.ts";

/** Connects to node 0 from an external host. */
function connect(cluster: GossipCluster, opened: (stream: Stream) => void): void {
  cluster.wire.transport(socketOf(9)).dial(socketOf(0), { opened, failed: assert.fail });
}

/** Sends a valid request one byte at a time, checks that it is served, and returns the bytes sent. */
async function recordRequest(cluster: GossipCluster): Promise<Buffer> {
  const recorded: Uint8Array[] = [];
  let responses = 0;
  connect(cluster, (stream) => {
    const write = stream.write.bind(stream);
    stream.write = (bytes) => {
      recorded.push(bytes);
      for (const byte of bytes) write(Uint8Array.of(byte));
    };
    const secure: SecureStream = new SecureStream(stream, new Cipher([gossipKey]), "client", {
      ready: () => secure.send(encode(["id", { type: "sync", scope: "cluster", stamps: [] }])),
      message: () => responses++,
      closed: () => {},
    });
  });
  await cluster.time.run(100);
  assert.equal(responses, 1);
  return Buffer.concat(recorded);
}

test("closes a replayed or unauthenticated connection after 48 bytes", async () => {
  const cluster = await GossipCluster.running(1);
  let closed = 0;
  for (const bytes of [await recordRequest(cluster), Buffer.alloc(48, 255)])
    connect(cluster, (stream) => {
      stream.listen({ data: () => {}, closed: () => closed++ });
      stream.write(bytes.subarray(0, 48));
    });
  await cluster.time.run(100);
  assert.equal(closed, 2);
});

test("limits and expires idle connections without locking out peers", async () => {
  const cluster = await GossipCluster.running(1);
  let open = 1000;
  for (let i = 0; i < 1000; i++)
    connect(cluster, (stream) => stream.listen({ data: () => {}, closed: () => open-- }));
  await cluster.time.run(100);
  assert.equal(open, 256);
  await recordRequest(cluster);
  await cluster.time.run(10_000);
  assert.equal(open, 0);
});

test("ignores malformed messages and throttles the warnings", async () => {
  const cluster = await GossipCluster.running(1);
  for (const text of ["", "null", "[".repeat(1000), '["",{"type":"push"}]', '["",{"type":"other"}]'])
    cluster.wire.sendPacket(socketOf(9), socketOf(0), new Cipher([gossipKey]).seal(Buffer.from(text)));
  await cluster.time.run(100);
  assert.deepEqual(cluster.warnings, [{ from: addressOf(9), reason: "malformed message" }]);
});
