// The node's side of the storage rules, with the managers' checks out of the way.

import assert from "node:assert/strict";
import { test } from "node:test";
import { programOf, type Writer } from "../../../src/containers/index.ts";
import { taskLabel } from "../../../src/core/index.ts";
import { Services } from "../../../src/services/index.ts";
import { ServiceFixture } from "../../cluster/simulation/service-fixture.ts";
import { specWith, volume } from "../manager/stateful-world.ts";

const db = specWith("db", [volume()]);
const old: Writer = {
  name: "old",
  program: programOf({ Image: "db:0", Rootfs: "", Args: ["serve"] }),
  labels: {},
  locations: ["data"],
};

async function nextTo(other: Writer) {
  const fixture = await ServiceFixture.create(1);
  const { containers } = fixture.host(1);
  containers.images.set("db:1", { Entrypoint: [], Cmd: ["serve"], Volumes: [] });
  containers.foreign.add(other);
  const services = Services.of(fixture.manager);
  await fixture.cluster.during(services.create(db));
  await fixture.pass(3);
  const failures = () => services.tasks().filter(({ status }) => status.state === "rejected");
  return { fixture, containers, failures };
}

test("a node rejects a task that would be a second copy, until the first one has stopped", async () => {
  const { fixture, containers, failures } = await nextTo(old);
  assert.deepEqual(fixture.counts(), [0]);
  assert.match(
    failures()[0]?.status.message ?? "",
    /^container old is writing to data with the same command/,
  );
  containers.foreign.clear();
  await fixture.pass(6);
  assert.deepEqual(fixture.counts(), [1]);
});

test("a task waits for a copy that is being stopped, instead of failing", async () => {
  const { fixture, containers, failures } = await nextTo({ ...old, labels: { [taskLabel]: "0".repeat(64) } });
  assert.deepEqual(fixture.counts(), [0]);
  containers.foreign.clear();
  await fixture.pass(1);
  assert.deepEqual([fixture.counts(), failures()], [[1], []]);
});
