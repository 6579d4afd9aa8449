import assert from "node:assert/strict";
import {
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { Skopeo, type SkopeoCall } from "../../../src/containers/images/skopeo.ts";
import { isWeftError, UnnamedFile } from "../../../src/core/index.ts";
import { archiveOf, imageOf, type TarEntry } from "./crafted-image.ts";
import { withImages } from "./image-fixture.ts";

const viaSymlink = (symlink: string): readonly TarEntry[] => [
  { name: "out", symlink },
  { name: "out/file", content: "evil", mode: 0o4755 },
  { name: "out/new", content: "evil" },
];

const attacks: Readonly<Record<string, (directory: string) => readonly TarEntry[]>> = {
  "an absolute link": viaSymlink,
  "a link through /proc": (directory) => viaSymlink(`/proc/${process.pid}/root${directory}`),
  "a hard link": (directory) => [
    { name: "out", symlink: directory },
    { name: "hard", hardLink: "out/file", mode: 0o4755 },
  ],
};

for (const [what, entriesFor] of Object.entries(attacks))
  test(`an archive cannot use ${what} to modify the host or another image`, () =>
    withImages(async ({ images, root, signal }) => {
      const Path = join(root, "archive");
      const load = (content: string, extra: readonly TarEntry[] = []) => {
        writeFileSync(Path, archiveOf(imageOf([[{ name: "file", content }]]), extra));
        return images.loadImages({ Path }, signal);
      };
      const [trusted] = await load("mine");
      const host = join(root, "host");
      mkdirSync(host);
      writeFileSync(join(host, "file"), "mine", { mode: 0o755 });
      // Use the store's short symlink to the layer, because its path fits in a tar header.
      const links = join(root, "images/overlay/l");
      const layer = join(links, readdirSync(links)[0] ?? "");
      assert.ok(trusted);

      for (const directory of [host, layer]) {
        await load("other", entriesFor(directory)).catch((error: unknown) =>
          assert.ok(isWeftError(error, "IMAGE_UNAVAILABLE")),
        );
        const file = join(directory, "file");
        assert.deepEqual(
          [readdirSync(directory), readFileSync(file, "utf8"), statSync(file).mode & 0o4000],
          [["file"], "mine", 0],
        );
      }
    }));

for (const [what, name] of [
  ["its directory of blobs", ""],
  ["one of its files", "manifest.json"],
] as const)
  test(`rejects an archive whose conversion replaces ${what} with a link`, (t) =>
    withImages(async ({ images, root, signal }) => {
      // Simulates an archive that tricks skopeo, which may write only to the staging directory.
      const { run } = Skopeo.prototype;
      t.mock.method(Skopeo.prototype, "run", async function (this: Skopeo, call: SkopeoCall) {
        const output = await run.call(this, call);
        if (typeof call.writes === "object" && call.args.includes("copy")) {
          const path = join(call.writes.directory, "blobs", name);
          const inStore = join(root, "images/scratch/planted");
          renameSync(path, inStore);
          symlinkSync(inStore, path);
        }
        return output;
      });
      const Path = join(root, "archive");
      writeFileSync(Path, archiveOf(imageOf([[{ name: "file" }]])));
      await assert.rejects(images.loadImages({ Path }, signal), {
        code: "IMAGE_UNAVAILABLE",
        message: /contains links that point outside of it/,
      });
    }));

test("loads an image archive from a temporary file that has no name on disk", () =>
  withImages(async ({ images, signal }) => {
    const image = imageOf([[{ name: "file" }]]);
    const file = new UnnamedFile("");
    writeFileSync(file.path, archiveOf(image));
    const loaded = await images.loadImages({ Path: file.path }, signal).finally(() => file.close());
    assert.deepEqual(
      loaded.map(({ Id }) => Id),
      [image.id],
    );
  }));
