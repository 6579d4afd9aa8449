import assert from "node:assert/strict";
import { test } from "node:test";
import { shadowedNameFindings } from "../../../src/diagnostics/doctor/name-findings.ts";
import { ServiceFixture } from "../../cluster/simulation/service-fixture.ts";

test("reports a container whose DNS name collides with a service on the same network", async () => {
  const fixture = await ServiceFixture.create(1);
  const { controller } = fixture.host(1);
  const network = controller.network("front");
  await fixture.run(1, "DB");
  await fixture.run(1, "other");
  await fixture.cluster.during(controller.createSandbox("web"));
  await fixture.cluster.during(
    controller.createSandbox("old", { endpoints: [{ network, aliases: ["www"] }] }),
  );
  assert.deepEqual(shadowedNameFindings(controller), []);

  await fixture.serve("db");
  const Networks = [{ Network: "front", Aliases: ["www"] }];
  await fixture.serve("web", { Container: { Command: { Args: ["serve"] }, Hostname: "web", Networks } });
  // Docker and Podman add a task's hostname as an alias, which must not be reported as shadowed.
  const task =
    controller.sandboxes().find((one) => one.endpoints()[0]?.record().join?.backend) ?? assert.fail();
  await fixture.cluster.during(task.update({ aliases: { front: ["db"] } }));
  assert.deepEqual(
    shadowedNameFindings(controller).map(({ Check, Found }) => `${Check}: ${Found}`),
    [
      "name DB: on network front, this name resolves to service db instead of container DB",
      "name www: on network front, this name resolves to service web instead of container old",
    ],
  );
});
