import assert from "node:assert/strict";
import { ContainerRegistry } from "../../src/containers/container-registry.ts";
import { containerTest, withCommand } from "./container-fixture.ts";

containerTest("loads a stored container whose log size is outside the API's limits", async (fixture) => {
  await fixture.manager.createContainer(withCommand("web"), { start: false });
  const record = fixture.record("web");
  for (const LogConfig of [{ MaxSize: 1 }, { MaxSize: 999_999_999 * 2 ** 30 }]) {
    await fixture.registry.put({ ...record, config: { ...record.config, LogConfig } });
    const again = new ContainerRegistry(fixture.world.controller.own("containers"));
    assert.deepEqual(again.find("web").config.LogConfig, LogConfig);
  }
});

containerTest("rejects a corrupt container record", async (fixture) => {
  await fixture.manager.createContainer(withCommand("web"), { start: false });
  const record = fixture.record("web");
  const own = fixture.world.controller.own("damaged");
  const corrupt = { ...record, config: { ...record.config, Ports: 80 } };
  await own.transact((transaction) => transaction.put(record.id, corrupt));
  assert.throws(() => new ContainerRegistry(own), {
    code: "STORE",
    message: /because field config is invalid/,
  });
});
