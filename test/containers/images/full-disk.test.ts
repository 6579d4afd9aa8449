import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { rmSync, symlinkSync, truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { Images } from "../../../src/containers/images/index.ts";
import { hostArchitecture } from "../../../src/core/index.ts";
import { BlobStore } from "../../../src/services/index.ts";
import { temporaryDir } from "../../core/store/temporary-dir.ts";
import { emptyArchive, sampleImage } from "../../services/shipping/sample-image.ts";
import { ext4Disk, fillDisk } from "../../support/small-disk.ts";
import { imageOf, multiArchOf } from "./crafted-image.ts";
import { withImages } from "./image-fixture.ts";

const randomLayer = (megabytes) => [{ name: "data", content: randomBytes(megabytes * 1024 * 1024) }];
const refusal = {
  code: "IMAGE_UNAVAILABLE",
  message: /needs at least \d\S+, \d\S+ is free, and weft keeps \d/,
};

test("removes and prunes images on a full disk", (t) =>
  withImages(async ({ registry, records, config, docker, clock, jobs, signal }) => {
    const root = ext4Disk(t, 32);
    const images = new Images({ root, records, config, docker, clock, jobs, usersOf: () => [] });
    const names = ["one:1", "two:1"].map((name) => registry.push(name, imageOf([randomLayer(1)])));
    for (const Name of names) await images.pull({ Name, IfMissing: false }, signal);
    for (const remove of [
      () => images.removeImage(names[0], { force: false }),
      () => images.pruneImages({ all: true }),
    ]) {
      fillDisk(root);
      await remove();
      writeFileSync(join(root, randomBytes(4).toString("hex")), Buffer.alloc(500_000), { flush: true });
    }
    assert.deepEqual([images.images({}), jobs.failing()], [[], []]);
  }));

test("recovers from a removal that had no space to update the layer index, even after a restart", () =>
  withImages(async (fixture) => {
    const name = fixture.registry.push("app:1", imageOf([randomLayer(1)]));
    await fixture.pull(name);
    const newIndex = join(fixture.root, "images/overlay-layers/layers.json.new");
    symlinkSync("/dev/full", newIndex);
    await fixture.images.removeImage(name, { force: false });
    assert.deepEqual([fixture.layers(), fixture.jobs.failing()], [[], []]);
    for (const path of [newIndex, join(fixture.root, "images/scratch")]) rmSync(path, { recursive: true });
    fixture.images = fixture.open();
    await fixture.pull(name);
  }));

test("refuses a pull that can't fit before it downloads a layer", () =>
  withImages(async (fixture) => {
    const { registry } = fixture;
    const large = imageOf([randomLayer(33)]);
    for (const image of [large, multiArchOf({ s390x: imageOf([randomLayer(1)]), [hostArchitecture]: large })])
      await assert.rejects(fixture.pull(registry.push("app:1", image)), refusal);
    assert.deepEqual(
      registry.requests.filter((path) => path.includes("/blobs/")),
      [],
    );
  }));

test("a pull needs no space for the layers that are already stored", () =>
  withImages(async (fixture) => {
    const base = randomLayer(22);
    await fixture.pull(fixture.registry.push("app:1", imageOf([base])));
    await fixture.pull(fixture.registry.push("app:2", imageOf([base, randomLayer(1)])));
  }));

test("refuses an archive or a shipped image that can't fit before reading it", (t) =>
  withImages(async ({ images, root, signal }) => {
    const [Path, bytes] = [join(temporaryDir(t), "archive"), 100e6];
    writeFileSync(Path, "");
    truncateSync(Path, bytes);
    await assert.rejects(images.importImage({ Path, Name: "app" }, signal), refusal);
    await assert.rejects(images.loadImages({ Path }, signal), refusal);
    const archive = emptyArchive(bytes);
    await assert.rejects(images.loadShipped("app", archive, signal), refusal);
    const image = sampleImage(["base"]);
    const blobs = new BlobStore(join(root, "shipped"));
    await assert.rejects(
      blobs.add(image, () => assert.fail(), { [image.layers[0]]: bytes }),
      refusal,
    );
  }));
