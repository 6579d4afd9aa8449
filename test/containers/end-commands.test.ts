import assert from "node:assert/strict";
import { endCommands } from "../../src/containers/index.ts";
import { containerTest, request, withCommand } from "./container-fixture.ts";

containerTest(
  "shutdown signals all containers concurrently without disabling their restart policies",
  async (kept) => {
    const start = { start: true };
    await kept.manager.createContainer(withCommand("deaf", { StopSignal: "SIGQUIT" }), start);
    await kept.manager.createContainer(withCommand("web", { RestartPolicy: { Name: "always" } }), start);
    await kept.manager.createContainer(request({ Name: "empty" }), { start: false });
    const [deaf = assert.fail(), web = assert.fail()] = kept.commands.running.values();
    deaf.isDeaf = true;
    await kept.manager.close();

    const ended = endCommands(kept.registry.all(), kept.commands);
    await web.exited;
    assert.deepEqual([deaf.signals, web.signals], [["SIGQUIT"], ["SIGTERM"]]);
    deaf.finish(137);
    await ended;

    await kept.crash();
    assert.deepEqual([kept.record("deaf").restarting, kept.record("web").restarting], [undefined, true]);
  },
);
