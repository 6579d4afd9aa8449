import assert from "node:assert/strict";
import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import type { ContainerRecord } from "../../src/containers/container-record.ts";
import { HealthWatch } from "../../src/containers/health-watch.ts";
import type { Container } from "../../src/containers/runtime/index.ts";
import { newId, systemClock, systemRandom } from "../../src/core/index.ts";
import { testJobs } from "../core/job-fixture.ts";
import { temporaryDir } from "../core/store/temporary-dir.ts";
import { until } from "../e2e/until.ts";

test("tracks healthy and unhealthy transitions until the container exits", async (t) => {
  const failFile = join(temporaryDir(t), "sick");
  const tempDir = temporaryDir(t);
  const id = newId(systemRandom);
  const program = join(temporaryDir(t), "runtime");
  writeFileSync(program, `#!/bin/sh\necho no database >&2; test ! -e ${failFile}`, { mode: 0o755 });
  const watch = new HealthWatch(
    { exec: () => ({ program, args: [], id, process: {}, tempDir }) },
    systemClock,
    testJobs(),
  );
  t.after(() => watch.close());
  let end = () => {};
  const run = { process, exited: new Promise<void>((resolve) => (end = resolve)) } as unknown as Container; // only these fields are used
  const withCheck = (Args: readonly string[]) =>
    ({ id, config: { Health: { Args, Interval: 0.01, Retries: 1 } } }) as ContainerRecord; // partial record
  const untilStatus = (status: string | undefined) =>
    until(`the health status is ${status}`, () => watch.statusOf(id)?.Status === status);

  watch.watch(withCheck([]), run);
  assert.equal(watch.statusOf(id), undefined);
  watch.watch(withCheck(["check"]), run);
  assert.equal(watch.statusOf(id)?.Status, "starting");
  await untilStatus("healthy");
  writeFileSync(failFile, "");
  await untilStatus("unhealthy");
  assert.match(watch.statusOf(id)?.Message ?? "", /code 1: “no database”$/);
  rmSync(failFile);
  await untilStatus("healthy");
  end();
  await untilStatus(undefined);
});
