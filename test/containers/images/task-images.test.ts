import assert from "node:assert/strict";
import { readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { Readable } from "node:stream";
import { test } from "node:test";
import { gzipSync, zstdCompressSync } from "node:zlib";
import { shippedImageOf } from "../../../src/api/index.ts";
import { shippedReference } from "../../../src/containers/images/index.ts";
import { BlobStore } from "../../../src/services/index.ts";
import { temporaryDir } from "../../core/store/temporary-dir.ts";
import { digestOf, imageOf, tarOf } from "./crafted-image.ts";
import { withImages } from "./image-fixture.ts";

test("garbage-collects unused images pulled for services but keeps images pulled by a user", () =>
  withImages(async (fixture) => {
    const { registry, images, signal } = fixture;
    const push = (name: string, repository = "app") =>
      registry.push(`${repository}:${name}`, imageOf([[{ name }]]));
    const pullForTask = (Name: string) => images.pull({ Name, IfMissing: true, isForTask: true }, signal);
    const garbage = await pullForTask(push("garbage"));
    assert.equal(images.image(garbage.id).PulledAs, `${registry.host}/app:garbage`);
    await fixture.pull(push("user-first"));
    await pullForTask(push("user-first", "mirror"));
    await pullForTask(push("user-later"));
    await fixture.pull(push("user-later"));
    fixture.users.set((await pullForTask(push("used"))).id, ["web.1"]);
    const tagged = await pullForTask(push("tagged"));

    const unused = images.unusedTaskImages();
    assert.deepEqual(new Set(unused.map(({ id }) => id)), new Set([garbage.id, tagged.id]));
    await images.tagImage(tagged.id, "mine");
    for (const image of unused) await image.remove();
    assert.throws(() => images.find(garbage.id), { code: "IMAGE_NOT_FOUND" });
    assert.equal(fixture.layers().length, 4);
  }));

test("garbage-collects a user's image that has only its shipped name left", (t) =>
  withImages(async ({ images, signal }) => {
    const Path = join(temporaryDir(t), "root.tar");
    writeFileSync(Path, tarOf([{ name: "file" }]));
    const { Id: id } = await images.importImage({ Path, Name: "mine" }, signal);
    await images.tagImage(id, `weft.local/shipped:${id}`);
    assert.deepEqual(images.unusedTaskImages(), []);
    await images.removeImage("mine", { force: false });
    assert.deepEqual(
      images.unusedTaskImages().map((one) => one.id),
      [id],
    );
  }));

test("unpacks only the new layers of a shipped image, on a gzip base from an earlier release", (t) =>
  withImages(async ({ images, signal }) => {
    const blobs = new BlobStore(temporaryDir(t));
    const load = async (compress: (tar: Buffer) => Buffer, ...files: string[]) => {
      const tars = files.map((name) => tarOf([{ name }]));
      const config = {
        os: "linux",
        architecture: "amd64",
        rootfs: { type: "layers", diff_ids: tars.map(digestOf) },
      };
      const image = shippedImageOf(Buffer.from(JSON.stringify(config)));
      await blobs.add(image, async function* (layers) {
        for (const layer of layers)
          yield [layer, Readable.from([compress(tars[image.layers.indexOf(layer)])])];
      });
      const [name, archive] = [shippedReference("app", image.id), blobs.archive(image)];
      const reads = t.mock.method(archive, "read").mock;
      await images.loadShipped(name, async () => archive, signal);
      const dirs = images.layersOf(images.find(name).id).toReversed();
      assert.deepEqual(
        dirs.flatMap((dir) => readdirSync(dir)),
        files,
      );
      return reads.calls[0]?.arguments[0].omitted;
    };
    assert.equal(await load(gzipSync, "base", "lib", "v1"), 0);
    assert.equal(await load(zstdCompressSync, "base", "lib", "v2"), 2);
    assert.equal(await load(zstdCompressSync, "base", "other", "v2"), 1);
    assert.equal(await load(zstdCompressSync, "base", "lib"), 2);
  }));
