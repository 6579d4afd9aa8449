import assert from "node:assert/strict";
import { test } from "node:test";
import { ServiceFixture } from "../simulation/service-fixture.ts";

test("republishes a node's endpoints when its IPsec epoch changes", async () => {
  const fixture = await ServiceFixture.create(2);
  await fixture.run(1, "far");
  await fixture.run(2, "near");
  const { node } = fixture.host(1);
  const epoch = "0".repeat(node.overlay.peers.epoch.length);
  Object.defineProperty(node.overlay.peers, "epoch", { value: epoch });
  await fixture.cluster.during(node.catchUp());
  await fixture.pass(0.5);
  assert.equal(fixture.remotes(2).find(({ names }) => names.includes("far"))?.epoch, epoch);
});
