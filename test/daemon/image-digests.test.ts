import assert from "node:assert/strict";
import { test } from "node:test";
import { WeftError } from "../../src/core/index.ts";
import { imageDigests } from "../../src/daemon/image-digests.ts";
import { FakeHelpers, respond } from "../containers/images/registry/fake-helpers.ts";
import { sampleImage } from "../services/shipping/sample-image.ts";

const loaded = { ...sampleImage(["base"]), readLayer: () => assert.fail() };

/** The registry's response depends on the tag. The store has every image whose name includes `loaded`. */
function resolver() {
  const added: string[] = [];
  const functions = imageDigests(
    {
      isOnlyInDocker: async (name) => name === "built",
      localImage: (name) => (name.includes("loaded") ? loaded : undefined),
      async digestOf({ tag }) {
        if (tag === "1") return "digest of 1";
        throw new WeftError("IMAGE_UNAVAILABLE", "no", { details: { isMissing: tag === "missing" } });
      },
    },
    { docker: undefined },
    { add: async ({ id }) => [`upload ${added.push(id)}`] },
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
  assert.deepEqual(await digestOf("loaded", undefined, true), { ...loaded, warnings: [] });
  assert.deepEqual(added, []);
  assert.deepEqual(await digestOf("loaded", undefined), { ...loaded, warnings: ["upload 1"] });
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
      isOnlyInDocker: async () => false,
      localImage: () => undefined,
      digestOf: async (_, login) => `digest for ${login?.Password}`,
    },
    { docker: undefined },
    { add: () => assert.fail() },
    { "example.org": "cloud" },
  );
  const expired = { Registry: "example.org", Username: "ann", Password: "expired" };
  assert.equal(await digestOf("example.org/app", expired), "digest for fresh");
});
