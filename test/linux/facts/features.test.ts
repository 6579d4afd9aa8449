import assert from "node:assert/strict";
import { readlinkSync } from "node:fs";
import { test } from "node:test";
import { featureNames, probeFeatures } from "../../../src/linux/facts/index.ts";
import { withNetns } from "../../support/netns-fixture.ts";
import { availableToTools } from "./feature-tools.ts";

test("detects the same kernel features as ip, nft and conntrack", async () => {
  await withNetns(["host"], ({ host }) => {
    const found = probeFeatures(featureNames).map(({ name, available }) => [name, available]);
    assert.deepEqual(Object.fromEntries(found), availableToTools(host));
  });
});

test("probing kernel features leaves the thread in its original network namespace", () => {
  const before = readlinkSync("/proc/thread-self/ns/net");
  assert.deepEqual(probeFeatures([]), []);
  assert.deepEqual(
    probeFeatures(["veth", "bridge"]).map(({ name, available }) => [name, available]),
    [
      ["veth", true],
      ["bridge", true],
    ],
  );
  assert.equal(readlinkSync("/proc/thread-self/ns/net"), before);
  assert.equal(new Set(featureNames).size, featureNames.length);
});
