import assert from "node:assert/strict";
import { test } from "node:test";
import { lookUp, pruneImages, putImage, removeImage } from "../../../src/containers/images/image-catalog.ts";
import { ImageConfiguration, imageTable, imageView } from "../../../src/containers/images/image-record.ts";
import { fullName, parseImageName } from "../../../src/containers/images/index.ts";
import type { Id } from "../../../src/core/index.ts";
import { MemoryStore } from "../../../src/core/store/index.ts";

const digest = `sha256:${"d".repeat(64)}`;
const { config } = ImageConfiguration.parse({ rootfs: {} });

/** Creates four images: `a` (two tags), `b` (tag and digest), `c` (digest only) and `d` (in use). */
async function catalog() {
  const store = new MemoryStore();
  const images = { a: ["a:1", "a:2"], b: ["b:1", `b@${digest}`], c: [`c@${digest}`], d: ["d:1"] };
  await store.transact((transaction) => {
    for (const [letter, names] of Object.entries(images)) {
      const id = letter.repeat(64) as Id; // a valid hex ID
      const image = { id, names: [], created: 0, size: 0, architecture: "", config, layers: [] };
      putImage(
        transaction,
        image,
        names.map((name) => fullName(parseImageName(name))),
      );
    }
  });
  const remaining = () =>
    imageTable
      .list(store)
      .map(imageView)
      .map(({ Id, RepoTags }) => Id[0] + String(RepoTags.length))
      .join(" ");
  return { store, left: remaining, usersOf: (id: string) => (id.startsWith("d") ? ["web"] : []) };
}

const removals: readonly (readonly [reference: string, force: boolean, outcome: string | RegExp])[] = [
  ["a:1", false, "a1 b1 c0 d1"],
  ["b:1", false, "a2 c0 d1"],
  [`b@${digest}`, false, "a2 b1 c0 d1"],
  [`c:any@${digest}`, false, "a2 b1 d1"],
  ["b".repeat(12), false, "a2 c0 d1"],
  ["a".repeat(12), false, /has multiple tags/],
  [`sha256:${"a".repeat(64)}`, true, "b1 c0 d1"],
  ["d:1", false, /in use by container web/],
  ["d:1", true, "a2 b1 c0 d0"],
  ["a", false, /no such image: a\. /],
];
for (const [reference, force, outcome] of removals)
  test(`removing ${reference.slice(0, 14)}${force ? " by force" : ""} results in ${outcome}`, async () => {
    const { store, left: remaining, usersOf } = await catalog();
    const removal = store.transact((transaction) => removeImage(transaction, reference, { force, usersOf }));
    if (outcome instanceof RegExp) await assert.rejects(removal, outcome);
    else await removal;
    assert.equal(remaining(), outcome instanceof RegExp ? "a2 b1 c0 d1" : outcome);
  });

test("prune keeps images in use, and keeps tagged images unless --all is set", async () => {
  const { store, left: remaining, usersOf } = await catalog();
  await store.transact((transaction) => pruneImages(transaction, false, usersOf));
  assert.equal(remaining(), "a2 b1 d1");
  await store.transact((transaction) => pruneImages(transaction, true, usersOf));
  assert.equal(remaining(), "d1");
});

test("does not match an image by an ID prefix shorter than 12 characters", async () => {
  const { store } = await catalog();
  assert.deepEqual(
    ["bb", "b".repeat(11), "b".repeat(12)].map((ref) => lookUp(store, ref)?.id[0]),
    [undefined, undefined, "b"],
  );
});

test("accepts an image config that contains nulls, relative paths or variables with no value", () => {
  const given = {
    Env: ["A=1", "B", "=2"],
    Cmd: null,
    Labels: null,
    WorkingDir: "app",
    Volumes: { data: {}, "/data/": {} },
  };
  const { Env, Cmd, Labels, WorkingDir, Volumes } = ImageConfiguration.parse({
    rootfs: {},
    config: given,
  }).config;
  assert.deepEqual([Env, Cmd, Labels, WorkingDir, Volumes], [["A=1"], [], {}, "/app", ["/data"]]);
});
