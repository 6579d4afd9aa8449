import assert from "node:assert/strict";
import { test } from "node:test";
import { WeftError } from "../../src/core/index.ts";
import { imageDigests } from "../../src/daemon/image-digests.ts";
import { FakeHelpers, respond } from "../containers/images/registry/fake-helpers.ts";
import { sampleImage } from "../services/shipping/sample-image.ts";

const loaded = { ...sampleImage(["base"]), created: 5, readLayer: () => assert.fail() };

/** The registry's response depends on the tag. The store has every image whose name includes `loaded`. */
function resolver() {
  const added: string[] = [];
  const functions = imageDigests(
    {
      builtInDocker: async (name) => ({ built: 0, "loaded:same": 5, "loaded:rebuilt": 4 })[name],
      localImage: (name) => (name.includes("loaded") ? loaded : undefined),
      async digestOf({ tag }) {
        if (tag === "1") return "digest of 1";
        throw new WeftError("IMAGE_UNAVAILABLE", "no", { details: { isMissing: tag === "missing" } });
      },
    },
    { docker: undefined },
    {
      add: async ({ id }) => [`upload ${added.push(id)}`],
      find: (id) => ({ ...loaded, created: Number(id) }),
    },
  );
  return { ...functions, added };
}

test("does not resolve a locally built image to a registry digest", async () => {
  const { digestOf } = resolver();
  assert.equal(await digestOf("nginx:1", undefined), "digest of 1");
  await assert.rejects(digestOf("built", undefined), /only this node's Docker has the image. To ship it/);
});

test("ships an image from the manager's store, except in a dry run or if its registry has the tag", async () => {
  const { digestOf, added } = resolver();
  assert.equal(await digestOf("example.org/loaded:1", undefined), "digest of 1");
  assert.deepEqual(await digestOf("loaded", undefined, { isDryRun: true }), { ...loaded, warnings: [] });
  assert.deepEqual(added, []);
  assert.deepEqual(await digestOf("loaded", undefined), { ...loaded, warnings: ["upload 1"] });
});

test("refuses to ship a loaded image that a newer build has superseded", async () => {
  const { digestOf, added } = resolver();
  const outdated = (message: RegExp) => ({ message, details: { isOutdated: true } });
  await assert.rejects(digestOf("loaded:rebuilt", undefined), outdated(/in its Docker.*docker save/));
  await assert.rejects(digestOf("loaded", undefined, { currentId: "6" }), outdated(/that the service runs/));
  assert.deepEqual(added, []);
  await digestOf("loaded:same", undefined, { currentId: "4" });
  assert.deepEqual(added, [loaded.id]);
});

test("tells a missing tag from a failed lookup, and never looks up localhost/", async () => {
  const ships = async (Name: string) =>
    (await resolver().imageSource({ Name, Id: "", Origin: "unknown" })).Ship;
  const names = ["app:1", "app:missing", "app:broken", "localhost/app:1"];
  assert.deepEqual(await Promise.all(names.map(ships)), [false, true, false, true]);
});

test("resolves a tag with the node's credential helper instead of stored credentials", async (t) => {
  new FakeHelpers(t).onProcessPath().add("cloud", respond("ann", "fresh"));
  const { digestOf } = imageDigests(
    {
      builtInDocker: async () => undefined,
      localImage: () => undefined,
      digestOf: async (_, login) => `digest for ${login?.Password}`,
    },
    { docker: undefined },
    { add: () => assert.fail(), find: () => undefined },
    { "example.org": "cloud" },
  );
  const expired = { Registry: "example.org", Username: "ann", Password: "expired" };
  assert.equal(await digestOf("example.org/app", expired), "digest for fresh");
});
