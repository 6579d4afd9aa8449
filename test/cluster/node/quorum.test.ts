import assert from "node:assert/strict";
import { test } from "node:test";
import { ServiceFixture } from "../simulation/service-fixture.ts";

test("tells unresponsive managers from a quorum that was lost a moment ago", async () => {
  const fixture = await ServiceFixture.create(3, 3);
  const check = async () => {
    const { silent, leadership } = await fixture.cluster.during(fixture.host(1).node.quorum());
    return [silent.length, leadership];
  };
  fixture.cluster.block(fixture.host(1)); // etcd is unaffected
  assert.deepEqual(await check(), [2, "leader"]);
  await Promise.all([fixture.host(2).kill(), fixture.host(3).kill()]);
  assert.deepEqual(await check(), [2, "no quorum"]);
});
