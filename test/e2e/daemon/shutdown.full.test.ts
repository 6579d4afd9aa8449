import assert from "node:assert/strict";
import { test } from "node:test";
import { until } from "../until.ts";
import { withDaemon } from "./test-daemon.ts";

test("weft down --shutdown stops all containers, and restart policies apply on the next start", () =>
  withDaemon(async (daemon) => {
    await daemon.ok("run", "-d", "--name", "web", "--restart", "always", "--rootfs", "/", "sleep", "1d");
    const graceful = 'trap "echo saved; exit 0" USR1; echo ready; sleep 1d & wait';
    await daemon.ok(..."run -d --name db --stop-signal SIGUSR1 --rootfs / sh -c".split(" "), graceful);
    await until("db has installed its signal handler", async () =>
      (await daemon.ok("logs", "db")).includes("ready"),
    );
    await daemon.ok("down", "--shutdown", ...daemon.dirs);

    await daemon.start();
    assert.match(await daemon.ok("logs", "db"), /saved/);
    assert.match(await daemon.ok("ps", "-a"), /Exited \(0\).* db$/m);
    await until(
      "web is running again",
      async () => (await daemon.client.container("web")).State.RestartCount === 1,
    );
  }));
