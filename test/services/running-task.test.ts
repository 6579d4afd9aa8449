import assert from "node:assert/strict";
import { test } from "node:test";
import { runningTask, Services } from "../../src/services/index.ts";
import { ServiceFixture } from "../cluster/simulation/service-fixture.ts";

test("resolves a service name to the lowest-numbered running replica", async () => {
  const fixture = await ServiceFixture.create(3);
  await fixture.serve("web", { Replicas: 2, Constraints: ["node.role==worker"] });
  await fixture.serve("idle", { Replicas: 0 });
  await fixture.serve("stuck", { Constraints: ["node.hostname==none"] });
  const find = (reference: string) => runningTask(fixture.manager, reference);
  const [first, second] = [find("web"), find("web.2")];
  assert.deepEqual([first.slot, second.slot], [1, 2]);
  for (const reference of [second.name, second.id, second.id.slice(0, 12)])
    assert.equal(find(reference).id, second.id);
  for (const digits of [12, 64])
    assert.equal(find(Services.of(fixture.manager).find("web").id.slice(0, digits)).id, first.id);

  assert.throws(() => find("we"), { code: "SERVICE_NOT_FOUND", message: "no such service or task: we" });
  assert.throws(() => find("idle"), {
    message: "service idle has no running task. See weft service ps idle",
  });
  assert.throws(() => find("stuck.1"), {
    code: "TASK_NOT_RUNNING",
    message: /^task stuck\.1\.\w+ is not running \(state: pending\)\. See weft service ps stuck$/,
  });

  await fixture.host(first.node === fixture.idOf(2) ? 2 : 3).stop();
  await fixture.pass(1);
  assert.deepEqual([find("web").id, find("web.1").id], [second.id, first.id]);
});

test("suggests a service's full name if the stack prefix is missing", async () => {
  const fixture = await ServiceFixture.create(1);
  await fixture.serve("shop_web", { Replicas: 0 });
  const expected = { code: "SERVICE_NOT_FOUND", message: /\. Did you mean shop_web\?$/ };
  assert.throws(() => runningTask(fixture.manager, "web"), expected);
  assert.throws(() => Services.of(fixture.manager).find("web"), expected);
});
