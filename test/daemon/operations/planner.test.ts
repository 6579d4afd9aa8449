import assert from "node:assert/strict";
import { statusOf } from "../../../src/containers/container-view.ts";
import { Launcher } from "../../../src/containers/runtime/index.ts";
import { defaultConfig } from "../../../src/daemon/config.ts";
import { type PlannerInit, planRequest } from "../../../src/daemon/operations/planner.ts";
import {
  type ContainerFixture,
  containerTest,
  noImage,
  withCommand,
} from "../../containers/container-fixture.ts";
import { testJobs } from "../../core/job-fixture.ts";
import { seededRandom, TestClock } from "../../network/cnm/deterministic.ts";

class InstantClock extends TestClock {
  override sleep(): Promise<void> {
    return Promise.resolve();
  }
}

function depsOf(fixture: ContainerFixture): PlannerInit {
  return {
    controller: fixture.world.controller,
    facts: fixture.world.bare.facts,
    dirs: { root: "/weft-twin", run: "/weft-twin/run" },
    clock: new InstantClock(),
    random: seededRandom("plan"),
    version: "test",
    config: defaultConfig,
    launcher: new Launcher({ root: "/weft-twin" }),
    images: { find: noImage, layersOf: noImage },
    health: { statusOf: () => undefined },
    engines: async () => [],
    metrics: async () => "",
    capacity: () => assert.fail(),
    jobs: testJobs(),
    checkTraffic: async () => [],
    checkNames: async () => [],
    name: () => "host",
    cluster: { member: undefined, health: async () => undefined },
  };
}

containerTest("a dry run omits pending restarts of unrelated containers", async (fixture) => {
  await fixture.manager.createContainer(withCommand("flaky", { RestartPolicy: { Name: "always" } }), {
    start: true,
  });
  fixture.commands.only().finish(1);
  while (statusOf(fixture.record("flaky")) !== "restarting") await new Promise(setImmediate);
  const planned = async (Path: string, Body?: unknown) => {
    const { Status, Steps } = await planRequest(depsOf(fixture), { Method: "POST", Path, Body });
    assert.ok(Status < 300, String(Status));
    return Steps.filter(({ Step }) => Step === "start").map((step) => step.Object);
  };
  assert.deepEqual(await planned("/v1/networks", { Name: "web" }), []);
  assert.deepEqual(await planned("/v1/containers/flaky/start"), ["container flaky"]);
  assert.equal(fixture.commands.running.size, 0);
});

containerTest("a dry run cannot create an overlay network", async (fixture) => {
  const Body = { Name: "app", Driver: "overlay" };
  const { Response } = await planRequest(depsOf(fixture), { Method: "POST", Path: "/v1/networks", Body });
  assert.deepEqual(Response, {
    code: "FEATURE_MISSING",
    message: "dry runs are not supported for cluster changes because they involve other hosts",
  });
});

containerTest("a dry run of stop, kill, restart or remove lists exactly one signal", async (fixture) => {
  await fixture.manager.createContainer(withCommand("web"), { start: true });
  const requests = [
    ["DELETE", "/v1/containers/web?force=true", "SIGKILL"],
    ["POST", "/v1/containers/web/kill", "SIGKILL"],
    ["POST", "/v1/containers/web/stop", "SIGTERM"],
    ["POST", "/v1/containers/web/restart", "SIGTERM"],
  ] as const;
  for (const [Method, Path, signal] of requests) {
    const { Steps } = await planRequest(depsOf(fixture), { Method, Path });
    const signals = Steps.filter(({ Step }) => Step === "signal").map(({ Value }) => Value);
    assert.deepEqual(signals, [{ signal }], Path);
  }
});
