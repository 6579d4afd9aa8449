import assert from "node:assert/strict";
import { test } from "node:test";
import { featureNames, probeFeatures } from "../../../src/linux/facts/index.ts";
import { needsKernel } from "../../support/needs-kernel.ts";
import { withNetns } from "../../support/netns-fixture.ts";
import { availableToTools } from "./feature-tools.ts";

needsKernel("macvlan", "ipvlan", "802.1Q", "dummy", "ESP");

test("agrees with ip, nft and conntrack that a full-featured kernel has every feature", async () => {
  await withNetns(["host"], ({ host }) => {
    assert.deepEqual(
      probeFeatures(featureNames).filter(({ available }) => !available),
      [],
    );
    assert.deepEqual(availableToTools(host), Object.fromEntries(featureNames.map((name) => [name, true])));
  });
});

test("a second probe finds the same features", () => {
  assert.deepEqual(probeFeatures(featureNames), probeFeatures(featureNames));
});
