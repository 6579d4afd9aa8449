import assert from "node:assert/strict";
import { test } from "node:test";
import { ruleSets } from "../../../src/diagnostics/rule-sets.ts";
import { featureNames, probeFeatures } from "../../../src/linux/facts/index.ts";
import { needsKernel } from "../../support/needs-kernel.ts";
import { withNetns } from "../../support/netns-fixture.ts";
import { availableToTools } from "./feature-tools.ts";

needsKernel("macvlan", "ipvlan", "802.1Q", "dummy", "ESP");

test("detects every optional networking feature on a kernel that has all modules", async () => {
  await withNetns(["host"], ({ host }) => {
    assert.deepEqual(
      probeFeatures(featureNames, ruleSets).filter(({ available }) => !available),
      [],
    );
    assert.deepEqual(availableToTools(host), Object.fromEntries(featureNames.map((name) => [name, true])));
  });
});

test("kernel feature detection gives the same result when run twice", () => {
  assert.deepEqual(probeFeatures(featureNames, ruleSets), probeFeatures(featureNames, ruleSets));
});
