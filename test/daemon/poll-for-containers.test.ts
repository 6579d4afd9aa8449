import assert from "node:assert/strict";
import { test } from "node:test";
import { pollForContainers } from "../../src/daemon/poll-for-containers.ts";
import { DaemonLife } from "../cluster/simulation/daemon-life.ts";
import { MemoryCluster } from "../cluster/simulation/memory-cluster.ts";
import { testJobs } from "../core/job-fixture.ts";

test("polls only while the host has a sandbox", async () => {
  const cluster = new MemoryCluster("polls");
  const { controller } = await cluster.add();
  let runs = 0;
  const job = testJobs(new DaemonLife(cluster.time).clock).add("poll");
  pollForContainers(controller, job, 1000, async () => void runs++);
  const runsInTenSeconds = async () => {
    await cluster.time.run(2000);
    runs = 0;
    await cluster.time.run(10_000);
    return runs;
  };
  for (const name of ["first", "second"]) {
    assert.equal(await runsInTenSeconds(), 0);
    const sandbox = await cluster.during(controller.createSandbox(name));
    assert.equal(await runsInTenSeconds(), 10);
    await cluster.during(sandbox.delete());
  }
});
