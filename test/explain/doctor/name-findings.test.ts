import assert from "node:assert/strict";
import { test } from "node:test";
import { hiddenNameFindings } from "../../../src/explain/doctor/name-findings.ts";
import { ServiceScene } from "../../cluster/node/service-scene.ts";

test("reports a container whose name or alias is shadowed by a service on its network", async () => {
  const scene = await ServiceScene.create(1);
  const { controller } = scene.host(1);
  const network = controller.network("front");
  await scene.run(1, "DB");
  await scene.run(1, "other");
  await scene.cluster.during(controller.createSandbox("web"));
  await scene.cluster.during(controller.createSandbox("old", { endpoints: [{ network, aliases: ["www"] }] }));
  assert.deepEqual(hiddenNameFindings(controller), []);

  await scene.serve("db");
  const Networks = [{ Network: "front", Aliases: ["www"] }];
  await scene.serve("web", { Container: { Command: { Args: ["serve"] }, Hostname: "web", Networks } });
  // Engines report a task's hostname as an alias.
  const task =
    controller
      .sandboxes()
      .flatMap((one) => one.endpoints())
      .find((one) => one.record().join?.backend) ?? assert.fail();
  await scene.cluster.during(task.setAliases(["db"]));
  assert.deepEqual(
    hiddenNameFindings(controller).map(({ Check, Found }) => `${Check}: ${Found}`),
    [
      "name DB: on network front, it leads to service db and not to container DB",
      "name www: on network front, it leads to service web and not to container old",
    ],
  );
});
