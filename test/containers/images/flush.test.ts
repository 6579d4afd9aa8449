import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readlinkSync, symlinkSync, writeFileSync } from "node:fs";
import { type FileHandle, open } from "node:fs/promises";
import { join, relative } from "node:path";
import { buffer } from "node:stream/consumers";
import { type TestContext, test } from "node:test";
import { flush, maxEntries } from "../../../src/containers/images/flush.ts";
import { LayerStore } from "../../../src/containers/images/layer-store.ts";
import { removeTree } from "../../../src/containers/runtime/index.ts";
import { readOrEmpty } from "../../../src/core/index.ts";
import { LoopDisk } from "../../support/loop-disk.ts";
import { imageOf, type TarEntry, tarOf } from "./crafted-image.ts";
import { withImages } from "./image-fixture.ts";

/** Replaces fsync with `onSync`, which receives the file's path relative to `root`. */
async function replaceSync(t: TestContext, root: string, onSync: (path: string) => void): Promise<void> {
  const file = await open(root);
  await file.close();
  t.mock.method(Object.getPrototypeOf(file), "sync", async function (this: FileHandle) {
    onSync(relative(root, readlinkSync(`/proc/self/fd/${this.fd}`)));
  });
}

/** Flushes a tree that `fill` creates, and returns the paths that were synced individually. */
async function syncedIn(t: TestContext, fill: (tree: string) => void): Promise<readonly string[]> {
  const root = mkdtempSync("/dev/shm/weft-flush-"); // syncfs is free on a tmpfs
  t.after(() => removeTree(root));
  const synced: string[] = [];
  await replaceSync(t, root, (path) => synced.push(path));
  mkdirSync(join(root, "tree"));
  fill(join(root, "tree"));
  await flush(root, [join(root, "tree")], []);
  return synced.sort();
}

test("never follows a symlink or opens a device or FIFO", async (t) => {
  const synced = await syncedIn(t, (tree) => {
    writeFileSync(join(tree, "file"), "");
    symlinkSync("/etc/passwd", join(tree, "to-file"));
    symlinkSync("..", join(tree, "to-dir"));
    execFileSync("mkfifo", [join(tree, "fifo")]);
    execFileSync("mknod", [join(tree, "whiteout"), "c", "0", "0"]);
  });
  assert.deepEqual(synced, ["tree", "tree/file"]);
});

test("does not mistake a name that is invalid UTF-8 for a symlink next to it", async (t) => {
  const synced = await syncedIn(t, (tree) => {
    writeFileSync(Buffer.concat([Buffer.from(`${tree}/`), Buffer.of(0xff)]), "");
    symlinkSync("/etc/passwd", join(tree, "\uFFFD"));
  });
  assert.deepEqual(synced, []);
});

test("syncs the file system if a path is too long to open", async (t) => {
  const path = `${"x".repeat(254)}/`.repeat(16);
  assert.deepEqual(await syncedIn(t, (cwd) => execFileSync("mkdir", ["-p", path], { cwd })), []);
});

test("syncs only new layers and the store's metadata, before the image is recorded", (t) =>
  withImages(async (fixture) => {
    const base = [{ name: "base" }];
    await fixture.pull(fixture.registry.push("app:1", imageOf([base])));
    const synced: string[] = [];
    await replaceSync(t, join(fixture.root, "images"), (path) => {
      assert.equal(fixture.images.images({}).length, 1);
      synced.push(path);
    });
    const image = imageOf([base, [{ name: "dir/" }, { name: "dir/file" }]]);
    const [top, bottom] = (await fixture.pull(fixture.registry.push("app:2", image))).layers;
    const expected = [
      ...["", "/link", "/lower", "/diff", "/diff/dir", "/diff/dir/file"].map(
        (path) => `overlay/${top}${path}`,
      ),
      ...["", "/layers.json", `/${top}.tar-split.gz`].map((path) => `overlay-layers${path}`),
      ...["overlay/l", "overlay", "", ".."],
    ];
    const missing = expected.filter((path) => !synced.includes(path));
    assert.deepEqual([missing, synced.filter((path) => path.includes(String(bottom)))], [[], []]);
  }));

test("does not record an image whose layers can't be synced", (t) =>
  withImages(async (fixture) => {
    await replaceSync(t, fixture.root, (path) => {
      if (path.endsWith("/diff/file")) throw new Error("EIO");
    });
    await assert.rejects(fixture.pull(fixture.registry.push("app:1", imageOf([[{ name: "file" }]]))), /EIO/);
    assert.deepEqual(fixture.images.images({}), []);
  }));

const content = "rows".repeat(10_000);
const small: readonly TarEntry[] = [
  { name: "dir/" },
  { name: "dir/file", content },
  { name: "link", symlink: "dir/file" },
];
const large = [...small, ...Array.from({ length: maxEntries }, (_, at) => ({ name: `empty${at}` }))];

for (const [title, layer, expected] of [
  ["a small layer survives a power cut that loses an unrelated file", small, { own: true, unrelated: false }],
  ["a large layer survives a power cut by syncing the file system", large, { own: true, unrelated: true }],
  ["a power cut loses a layer that was not synced", small, { own: false, unrelated: false }],
] as const)
  test(title, (t) =>
    withImages(async (fixture) => {
      const store = new LayerStore(join(fixture.root, "images"));
      mkdirSync(store.dir);
      const disk = new LoopDisk(store.dir, 32);
      try {
        // On its first run, skopeo tests overlayfs. Unmounting that syncs the whole file system.
        await fixture.pull(fixture.registry.push("first:1", imageOf([[{ name: "first" }]])));
        if (!expected.own) await replaceSync(t, store.dir, () => {});
        const unrelated = join(store.dir, "unrelated");
        writeFileSync(unrelated, content);
        const { layers } = await fixture.pull(fixture.registry.push("app:1", imageOf([layer])));
        disk.cutPower();
        disk.powerOn();
        await fixture.open().restore();

        const id = layers[0] ?? assert.fail();
        const survived = (path: string) => readOrEmpty(path) === content;
        assert.deepEqual(
          { own: survived(join(store.filesOf(id), "link")), unrelated: survived(unrelated) },
          expected,
        );
        if (expected.own) assert.deepEqual(await buffer(store.archiveOf(id)), tarOf(layer));
        fixture.assertSwept();
        await fixture.images.pruneImages({ all: true });
      } finally {
        disk.remove();
      }
    }),
  );
