import assert from "node:assert/strict";
import { chmodSync, existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { delimiter, join } from "node:path";
import { suite, test } from "node:test";
import { findBinaries, Launcher } from "../../../src/containers/runtime/index.ts";
import { type Clock, newId, systemClock, systemRandom } from "../../../src/core/index.ts";
import { until } from "../../e2e/until.ts";
import { expireNextTimer } from "../../support/expire-timer.ts";
import { hideCrun } from "../../support/peers/crun.ts";
import { type LauncherFixture, sleeper, withLauncher } from "./launcher-fixture.ts";

/**
 * Runs `work` with a runc wrapper that runs `script` for the given subcommand. In the script, `"$@"` invokes
 * the real runtime.
 */
async function withRuntime(
  { dir }: LauncherFixture,
  command: string,
  script: string,
  work: () => Promise<void>,
): Promise<void> {
  const { PATH = "" } = process.env;
  const [binDir, { runtime }] = [join(dir, "bin"), findBinaries()];
  mkdirSync(binDir);
  hideCrun(binDir);
  const lines = [
    "#!/bin/sh",
    `set -- '${runtime}' "$@"`,
    `case " $* " in *" ${command} "*) ${script};; esac`,
  ];
  writeFileSync(join(binDir, "runc"), `${lines.join("\n")}\nexec "$@"\n`);
  chmodSync(join(binDir, "runc"), 0o755);
  process.env.PATH = [binDir, PATH].join(delimiter);
  try {
    await work();
  } finally {
    process.env.PATH = PATH;
  }
}

suite("misbehaving OCI runtimes", () => {
  test("keeps the state of a container that exits before the runtime's start command returns", () =>
    withLauncher(async (fixture) => {
      const resume = join(fixture.dir, "resume");
      // Like runc, this needs the container's state after it has started the process.
      const slowStart = `"$@"; until [ -e '${resume}' ]; do sleep 0.01; done; exec "$1" "$2" "$3" state "$5"`;
      await withRuntime(fixture, "start", slowStart, async () => {
        const container = await fixture.create({ command: ["true"] });
        const started = container.start();
        await until("the container has exited", () => existsSync(fixture.launcher.exitFile(container.id)));
        // Another container's full lifecycle gives a premature cleanup time to finish.
        await fixture.launcher.remove((await fixture.create(sleeper)).id);
        writeFileSync(resume, "");
        await started;
        assert.equal(await container.exited, 0);
      });
    }));

  test("kills a runtime that takes over a minute to create a container", () =>
    withLauncher(async (fixture) => {
      const marker = join(fixture.dir, "began");
      const clock: Clock = {
        ...systemClock,
        sleep: (ms, signal) =>
          ms === 60_000
            ? until("the container is being created", () => existsSync(marker))
            : systemClock.sleep(ms, signal),
      };
      await withRuntime(fixture, "create", `touch '${marker}'; exec sleep 1000`, async () => {
        const launcher = new Launcher({ root: fixture.root, clock });
        const id = newId(systemRandom);
        await assert.rejects(launcher.run({ id, sandbox: fixture.sandbox, ...sleeper }), {
          code: "LAUNCH",
          message: "container creation timed out after 60s",
        });
        await launcher.close();
      });
    }));

  test("kills a runtime that hangs while starting a container", (t) =>
    withLauncher((fixture) =>
      withRuntime(fixture, "start", "exec sleep 1000", async () => {
        expireNextTimer(t, 120_000);
        await assert.rejects(fixture.run(sleeper), {
          code: "LAUNCH",
          message: "runc start timed out after 120s",
        });
      }),
    ));

  test("waits until the container's command is running even if runc start returns early", () =>
    withLauncher((fixture) =>
      withRuntime(fixture, "start", '"$@" >/dev/null 2>&1 & exit 0', async () => {
        const { process } = await fixture.run(sleeper);
        assert.equal(readFileSync(`/proc/${process.pid}/cmdline`, "utf8"), ["sleep", "1000", ""].join("\0"));
      }),
    ));
});
