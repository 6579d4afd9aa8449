import assert from "node:assert/strict";
import { test } from "node:test";
import { Services } from "../../../src/services/index.ts";
import { ServiceFixture } from "../simulation/service-fixture.ts";

test("nodes stay in the routing mesh until a removed service's last task exits", async (t) => {
  const fixture = await ServiceFixture.create();
  await fixture.serve("web", {
    Ports: [{ Published: 8080, Target: 80 }],
    Constraints: ["node.hostname==host3"],
  });
  await fixture.pass(35); // in-memory tasks never listen, so they become ready only after the timeout
  const { containers } = fixture.host(3);
  const [{ task } = assert.fail()] = containers.running();
  const inMesh = () =>
    fixture.cluster.hosts.map(
      ({ controller }) => controller.network("front").info().meshAddresses !== undefined,
    );

  const slowExit = t.mock.method(containers, "exit", () => {});
  await fixture.cluster.during(Services.of(fixture.manager).remove("web"));
  await fixture.pass(5);
  assert.deepEqual(inMesh(), [true, true, true]);
  assert.deepEqual(fixture.host(2).controller.services(), []);

  slowExit.mock.restore();
  containers.exit(task, 0);
  await fixture.pass(5);
  assert.deepEqual(inMesh(), [false, false, false]);
});
