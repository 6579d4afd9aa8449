import assert from "node:assert/strict";
import { test } from "node:test";
import { imageDigests } from "../../src/daemon/image-digests.ts";

test("does not resolve a locally built image to a registry digest", async () => {
  const digestOf = imageDigests(
    { isLocalOnly: async (name) => name === "mine", digestOf: async ({ tag }) => `digest of ${tag}` },
    { docker: undefined },
  );
  assert.equal(await digestOf("nginx:1", undefined), "digest of 1");
  await assert.rejects(
    digestOf("mine", undefined),
    /the image on this node was not pulled from a registry. To ship it/,
  );
});
