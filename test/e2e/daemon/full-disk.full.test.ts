import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdirSync, rmSync, statfsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { isWeftError } from "../../../src/core/index.ts";
import { until } from "../until.ts";
import { type TestDaemon, withDaemon } from "./test-daemon.ts";

const stateOf = async (daemon: TestDaemon, name: string) => (await daemon.client.container(name)).State;
const filler = ({ root }: TestDaemon) => join(root, "filler");

test("a --restart always container that exits on a full disk is restarted once space is freed", () =>
  withDaemon(
    async (daemon) => {
      for (const [Name, policy] of [
        ["job", "no"],
        ["lasting", "always"],
      ] as const) {
        const request = {
          Name,
          Command: { Args: ["busybox", "sleep", "1000"] },
          RestartPolicy: { Name: policy },
          Labels: { l: "x".repeat(60_000) }, // too large to fit in any free pages left in the store
        };
        await daemon.client.createContainer(request, { start: true });
      }
      await fill(daemon);
      for (const name of ["job", "lasting"]) process.kill((await stateOf(daemon, name)).Pid, "SIGKILL");
      assert.equal((await daemon.client.waitContainer("job")).StatusCode, 137);
      assert.equal((await stateOf(daemon, "job")).Status, "exited");
      await until("the container is waiting to restart", async () => {
        return (await stateOf(daemon, "lasting")).Status === "restarting";
      });
      await until("the restart has failed", () =>
        /restart container.*(is full|no space left)/.test(daemon.log()),
      );
      assert.match(daemon.log(), /save state for container .*is full/);
      rmSync(filler(daemon));
      await until("the container is running again", async () => (await stateOf(daemon, "lasting")).Running);
      await until("the exited container's network namespace is removed", async () => {
        return (await daemon.client.container("job")).SandboxKey === "";
      });
    },
    { root: "disk/root", prepare: mountDisk },
  ));

/** Mounts a 1 MiB tmpfs for the daemon's root directory. */
function mountDisk({ dir }: TestDaemon): void {
  const disk = join(dir, "disk");
  mkdirSync(disk);
  execFileSync("mount", ["-t", "tmpfs", "-o", "size=1m", "tmpfs", disk]);
}

/** Fills the disk, including the store's free pages. */
async function fill(daemon: TestDaemon): Promise<void> {
  const { bavail, bsize } = statfsSync(daemon.root);
  writeFileSync(filler(daemon), Buffer.alloc(bavail * bsize));
  for (const size of [50_000, 3_000, 1]) {
    for (let created = 0; ; created++) {
      const Labels = { l: "x".repeat(size) };
      const request = { Name: `n${size}-${created}`, ConfigOnly: true, Labels };
      try {
        await daemon.client.createNetwork(request);
      } catch (error) {
        assert.ok(isWeftError(error, "DISK_FULL"), String(error));
        break;
      }
    }
  }
}
