import assert from "node:assert/strict";
import { test } from "node:test";
import { imageDigests } from "../../src/daemon/image-digests.ts";
import { FakeHelpers, respond } from "../containers/images/registry/fake-helpers.ts";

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

test("resolves a tag with the node's credential helper instead of stored credentials", async (t) => {
  new FakeHelpers(t).onProcessPath().add("cloud", respond("ann", "fresh"));
  const digestOf = imageDigests(
    { isLocalOnly: async () => false, digestOf: async (_, login) => `digest for ${login?.Password}` },
    { docker: undefined },
    { "example.org": "cloud" },
  );
  const expired = { Registry: "example.org", Username: "ann", Password: "expired" };
  assert.equal(await digestOf("example.org/app", expired), "digest for fresh");
});
