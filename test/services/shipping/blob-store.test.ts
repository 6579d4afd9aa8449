import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { gunzipSync, gzipSync, zstdCompressSync } from "node:zlib";
import { extract } from "tar";
import { receiveImage, sendImage } from "../../../src/api/index.ts";
import { canonicalName, shippedReference, shippedTag } from "../../../src/containers/images/index.ts";
import { BlobStore } from "../../../src/services/index.ts";
import { streamPair } from "../../support/stream-pair.ts";
import { digestOf, sampleImage, scratchDir } from "./sample-image.ts";

/** Transfers an image into the store, and returns the contents of the layers that were sent. */
async function transfer(
  store: BlobStore,
  layers: readonly string[],
  encode = (text: string) => gzipSync(text),
) {
  const [sender, receiver] = streamPair();
  const sent: string[] = [];
  const received = Promise.allSettled([receiveImage(receiver, (image, fetch) => store.add(image, fetch))]);
  await sendImage(sender, sampleImage(layers), async function* (layer) {
    const content = layers.find((one) => digestOf(one) === layer) ?? assert.fail();
    sent.push(content);
    yield encode(content);
  }).finally(() => received);
  return sent;
}

test("transfers only missing layers, once each", async (t) => {
  const store = new BlobStore(scratchDir(t));
  assert.deepEqual(await transfer(store, ["base", "v1", "base"]), ["base", "v1"]);
  assert.deepEqual(await transfer(store, ["base", "v2"]), ["v2"]);
  assert.deepEqual(await transfer(store, ["base", "v2"]), []);
});

for (const [problem, bytes, message] of [
  ["has the wrong digest", gzipSync("forged"), /does not match its digest/],
  ["is not compressed", Buffer.from("plain text"), /incorrect header/],
  ["is truncated", gzipSync("app").subarray(0, 12), /unexpected end/],
  ["is truncated zstd", zstdCompressSync("app").subarray(0, 10), /unexpected end|does not match/],
] as const)
  test(`rejects a layer that ${problem}, and resumes with that layer`, async (t) => {
    const dir = scratchDir(t);
    const store = new BlobStore(dir);
    const layers = ["base", "app"];
    await assert.rejects(
      transfer(store, layers, (text) => (text === "app" ? bytes : gzipSync(text))),
      message,
    );
    assert.equal(store.find(sampleImage(layers).id), undefined);
    assert.deepEqual(readdirSync(join(dir, "partial")), []);
    assert.deepEqual(await transfer(new BlobStore(dir), layers), ["app"]);
  });

test("cleans up when the sender disconnects", async (t) => {
  const dir = scratchDir(t);
  await assert.rejects(
    transfer(new BlobStore(dir), ["app"], () => assert.fail("unreadable")),
    /unreadable/,
  );
  assert.deepEqual([readdirSync(join(dir, "partial")), readdirSync(join(dir, "layers"))], [[], []]);
});

test("removing an image keeps shared layers, and a new upload restarts the grace period", async (t) => {
  const store = new BlobStore(scratchDir(t));
  const { id } = sampleImage(["base", "v1"]);
  await transfer(store, ["base", "v1"]);
  const [stale] = await store.unusedImages();
  await transfer(store, ["base", "v1"]);
  await stale?.remove();
  const [current] = await store.unusedImages();
  assert.notEqual(current?.id, stale?.id);
  assert.deepEqual(current?.names, [canonicalName(shippedReference("app", id))]);

  await transfer(store, ["base", "v2"]);
  await current?.remove();
  assert.deepEqual(await transfer(store, ["base", "v1"]), ["v1"]);
});

test("exports an image in docker save format", async (t) => {
  const [store, cwd] = [new BlobStore(scratchDir(t)), scratchDir(t)];
  const layers = ["base", "app", "base"];
  const image = sampleImage(layers);
  await transfer(store, layers);
  const file = join(cwd, "archive");
  await writeFile(file, store.archive(image).read({ omitted: 0 }));
  await extract({ file, cwd, strict: true });
  const read = (name: string) => readFileSync(join(cwd, name));
  const [{ Config, RepoTags, Layers }] = JSON.parse(read("manifest.json").toString());
  assert.deepEqual([read(Config), RepoTags], [image.config, [shippedTag(image.id)]]);
  assert.deepEqual(
    Layers.map((name: string) => gunzipSync(read(name)).toString()),
    layers,
  );
});

test("leaves omitted layers empty unless they repeat, and reads gzip and zstd layers of one image", async (t) => {
  const store = new BlobStore(scratchDir(t));
  await transfer(store, ["base", "twice", "old"]);
  const layers = ["base", "twice", "old", "new", "twice"];
  await transfer(store, layers, (text) => zstdCompressSync(text));
  const filesOf = async (keepsZstd: boolean) => {
    const cwd = scratchDir(t);
    await extract({ input: store.archive(sampleImage(layers)).read({ omitted: 2, keepsZstd }), cwd });
    return layers.slice(0, 4).map((text) => readFileSync(join(cwd, digestOf(text).replace(":", "-"))));
  };
  const lower = [Buffer.alloc(0), gzipSync("twice"), gzipSync("old")];
  assert.deepEqual(await filesOf(false), [...lower, Buffer.from("new")]);
  assert.deepEqual(await filesOf(true), [...lower, zstdCompressSync("new")]);
});

test("reports stored layers, and only complete images with exactly those layers", async (t) => {
  const store = new BlobStore(scratchDir(t));
  await transfer(store, ["base", "v1"]);
  await assert.rejects(transfer(store, ["base", "v2"], () => gzipSync("forged")));
  const lookUp = (...layers: string[]) => store.lookUp(layers.map(digestOf));
  const Layers = [{ Digest: digestOf("base"), Size: gzipSync("base").length }];
  assert.deepEqual(lookUp("base", "v1").Configs, [sampleImage(["base", "v1"]).config.toString()]);
  assert.deepEqual(lookUp("base", "v2"), { Layers, Configs: [] });
  assert.deepEqual(lookUp("base"), { Layers, Configs: [] });
});
