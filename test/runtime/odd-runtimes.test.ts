import assert from "node:assert/strict";
import { chmodSync, existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { delimiter, join } from "node:path";
import { suite, test } from "node:test";
import { type Clock, newId, systemClock, systemRandom } from "../../src/core/index.ts";
import { findPrograms, Launcher } from "../../src/runtime/index.ts";
import { until } from "../e2e/until.ts";
import { type LauncherScene, sleeper, withLauncher } from "./launcher-scene.ts";

/**
 * Runs `work` with a runc wrapper that runs `script` for the given subcommand. In the script, `"$@"` invokes
 * the real runtime.
 */
async function withRuntime(
  { folder }: LauncherScene,
  command: string,
  script: string,
  work: () => Promise<void>,
): Promise<void> {
  const { PATH = "" } = process.env;
  const [programs, { runtime }] = [join(folder, "bin"), findPrograms()];
  mkdirSync(programs);
  const lines = [
    "#!/bin/sh",
    `set -- '${runtime}' "$@"`,
    `case " $* " in *" ${command} "*) ${script};; esac`,
  ];
  writeFileSync(join(programs, "runc"), `${lines.join("\n")}\nexec "$@"\n`);
  chmodSync(join(programs, "runc"), 0o755);
  process.env.PATH = [programs, PATH].join(delimiter);
  try {
    await work();
  } finally {
    process.env.PATH = PATH;
  }
}

suite("misbehaving OCI runtimes", () => {
  test("kills a runtime that takes over a minute to create a container", () =>
    withLauncher(async (scene) => {
      const began = join(scene.folder, "began");
      const clock: Clock = {
        ...systemClock,
        sleep: (ms, signal) =>
          ms === 60_000
            ? until("the container is being created", () => existsSync(began))
            : systemClock.sleep(ms, signal),
      };
      await withRuntime(scene, "create", `touch '${began}'; exec sleep 1000`, async () => {
        const launcher = new Launcher({ root: scene.root, clock });
        const id = newId(systemRandom);
        await assert.rejects(launcher.run({ id, sandbox: scene.sandbox, ...sleeper }), {
          code: "LAUNCH",
          message: "the container could not be created within 60 s",
        });
        await launcher.close();
      });
    }));

  test("waits for the exec if the runtime reports the start early, so that signals are not lost", () =>
    withLauncher((scene) =>
      withRuntime(scene, "start", '"$@" >/dev/null 2>&1 & exit 0', async () => {
        const { process } = await scene.run(sleeper);
        assert.equal(readFileSync(`/proc/${process.pid}/cmdline`, "utf8"), ["sleep", "1000", ""].join("\0"));
      }),
    ));
});
