import assert from "node:assert/strict";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { WeftProcess, weftProgram } from "../../cli/weft-program.ts";
import { until } from "../until.ts";
import { type TestDaemon, withDaemon } from "./test-daemon.ts";

const remoteProgram = fileURLToPath(new URL("../../cli/remote-program.ts", import.meta.url));

/** Runs a container that reports the end of its input, and waits until it has read some. */
async function startImport(daemon: TestDaemon, name: string, program: string, then = "true") {
  const argv = ["run", "-i", "--name", name, "--rootfs", "/", "sh", "-c", `cat; echo committed; ${then}`];
  const client = new WeftProcess(daemon.socketPath, argv, { program });
  client.child.stdin?.write("half\n");
  await until("the input arrives", async () => (await daemon.weft("logs", name)).stdout === "half\n");
  return client;
}

async function assertKilled(daemon: TestDaemon, name: string) {
  assert.deepEqual([await daemon.ok("wait", name), await daemon.ok("logs", name)], ["137", "half"]);
}

for (const [kind, program] of Object.entries({ local: weftProgram, remote: remoteProgram }))
  test(`killing a ${kind} run -i kills the container only if its input is incomplete`, () =>
    withDaemon(async (daemon) => {
      const cut = await startImport(daemon, "cut", program);
      assert.match((await daemon.weft("attach", "cut")).stderr, /would cut off its input.*weft logs -f cut/);
      cut.child.kill("SIGKILL");
      await assertKilled(daemon, "cut");

      const whole = await startImport(daemon, "whole", program, "exec sleep 1000");
      const ended = whole.end();
      await until("the input ends", async () => (await daemon.ok("logs", "whole")).includes("committed"));
      await until("the helper has exited", () => !daemon.processes().some(({ what }) => /guard/.test(what)));
      whole.child.kill("SIGKILL");
      await ended;
      await daemon.ok("stop", "whole");
      assert.equal(await daemon.ok("wait", "whole"), "143");
    }));

test("a daemon crash kills a container whose input it relays", () =>
  withDaemon(async (daemon) => {
    const client = await startImport(daemon, "cut", remoteProgram);
    await daemon.kill();
    assert.equal((await client.end()).status, 125);
    await daemon.start();
    await assertKilled(daemon, "cut");
  }));
