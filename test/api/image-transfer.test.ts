import assert from "node:assert/strict";
import { Readable } from "node:stream";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { receiveImage, sendImage } from "../../src/api/index.ts";
import { loopbackPair } from "../../src/cluster/rpc/stream.ts";
import { digestOf, sampleImage } from "../services/shipping/sample-image.ts";

const contents = ["base", "", "x".repeat(5_000_000), "app"];
const image = sampleImage(contents);
const read = (layer: string) =>
  Readable.from([Buffer.from(contents[image.layers.indexOf(layer)] ?? assert.fail())]);

/** Returns the sender's result once both sides have finished. */
function transfer(store: Parameters<typeof receiveImage>[1], offered = image) {
  const [sender, receiver] = loopbackPair();
  const received = Promise.allSettled([receiveImage(receiver, store)]);
  return sendImage(sender, offered, read).finally(() => received);
}

test("keeps consecutive layers apart, and returns the receiver's warnings", async () => {
  const digests: string[] = [];
  const warnings = await transfer(async ({ layers }, fetch) => {
    for await (const [, bytes] of fetch(layers)) digests.push(digestOf(await text(bytes)));
    return ["a manager is down"];
  });
  assert.deepEqual([digests, warnings], [image.layers, ["a manager is down"]]);
});

test("reports the receiver's error while layers are still being sent", async () => {
  const result = transfer(async ({ layers }, fetch) => {
    for await (const _ of fetch(layers)) throw new Error("disk full");
    return [];
  });
  await assert.rejects(result, { code: "IMAGE_UNAVAILABLE", message: /disk full/ });
});

test("refuses to send a layer of another image", async () => {
  const result = transfer(async (_, fetch) => {
    for await (const [, bytes] of fetch([digestOf("private")])) await text(bytes);
    return [];
  });
  await assert.rejects(result, /layer of another image/);
});

for (const [problem, config, message] of [
  ["an oversized", Buffer.alloc(10_000_000), /larger than/],
  ["an invalid", Buffer.from("{}"), /not a valid Linux image/],
] as const)
  test(`rejects ${problem} config`, () =>
    assert.rejects(
      transfer(() => assert.fail(), { ...image, config }),
      message,
    ));

test("fails if the receiver disconnects before confirming", async () => {
  const [sender, receiver] = loopbackPair();
  receiver.destroy();
  await assert.rejects(sendImage(sender, image, read), { code: "RESPONSE_LOST" });
});
