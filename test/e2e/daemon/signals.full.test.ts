import assert from "node:assert/strict";
import type { ChildProcess } from "node:child_process";
import { once } from "node:events";
import { closeSync, openSync } from "node:fs";
import { join } from "node:path";
import { suite, test } from "node:test";
import { weftProgram } from "../../cli/weft-program.ts";
import { NotifySocket } from "../../support/notify-socket.ts";
import { until } from "../until.ts";
import { type TestDaemon, withDaemon } from "./test-daemon.ts";

/** Starts `weft daemon` the way a service manager would. */
function asService(daemon: TestDaemon, socket: NotifySocket, startedIn: "there" | "here"): ChildProcess {
  const args = [weftProgram, "daemon", ...daemon.dirs];
  const options = {
    cwd: "/",
    env: { PATH: process.env.PATH, NOTIFY_SOCKET: socket.address, WATCHDOG_USEC: "120000000" },
    stdio: "ignore",
  } as const;
  if (startedIn === "there") return daemon.netns.start(process.execPath, args, options);
  return daemon.outside.start(process.execPath, [...args, "--netns", daemon.netns.path], options);
}

suite("daemon signal handling", () => {
  for (const startedIn of ["there", "here"] as const) {
    const how = startedIn === "there" ? "in the host's namespace" : "with --netns";
    test(`notifies the service manager of readiness and shutdown when started ${how}`, () =>
      withDaemon(
        async (daemon) => {
          const socket = new NotifySocket(join(daemon.dir, "notify"));
          try {
            const child = asService(daemon, socket, startedIn);
            const received: string[] = [];
            await until("the daemon is ready and feeds the watchdog", () => {
              received.push(...socket.received());
              return (
                received.some((one) => one.startsWith("READY=1\nSTATUS=")) && received.includes("WATCHDOG=1")
              );
            });
            const { Pid } = await daemon.client.info(); // the API must be up by now
            assert.equal(Pid === child.pid, startedIn === "there");
            // Processes that the daemon starts must not notify the service manager.
            const output = await daemon.ok("run", "--rm", "--rootfs", "/", "env");
            assert.doesNotMatch(output, /NOTIFY_SOCKET|WATCHDOG/);
            const ended = once(child, "exit");
            child.kill("SIGTERM");
            assert.deepEqual(await ended, [0, null]);
            received.push(...socket.received());
            assert.match(received.at(-1) ?? "", /^STOPPING=1\nSTATUS=Stopping; /);
          } finally {
            socket.close();
          }
        },
        { started: false },
      ));
  }

  test("shuts down gracefully on SIGTERM, SIGINT and SIGHUP, leaving containers running", () =>
    withDaemon(async (daemon) => {
      await daemon.ok("run", "-d", "--name", "box", "--rootfs", "/", "busybox", "sleep", "1000");
      const { Pid } = (await daemon.client.container("box")).State;
      for (const signal of ["SIGTERM", "SIGINT", "SIGHUP"] as const) {
        assert.deepEqual(await daemon.end(signal), [0, null], signal);
        assert.match(
          daemon.log().trimEnd().split("\n").at(-1) ?? "",
          new RegExp(`"${signal}".*"shutting down"`),
        );
        await daemon.start();
        assert.equal((await daemon.client.container("box")).State.Pid, Pid);
      }
    }));

  test("exits immediately on a second signal", () =>
    withDaemon(async (daemon) => {
      // Hold up the shutdown with an in-flight request to stop a container that ignores SIGTERM.
      const ignoreTerm = "trap 'echo heard' TERM; echo up; while :; do sleep 1000 & wait; done";
      await daemon.ok("run", "-d", "--name", "deaf", "--rootfs", "/", "busybox", "sh", "-c", ignoreTerm);
      await until(
        "the container has trapped SIGTERM",
        async () => (await daemon.ok("logs", "deaf")) === "up",
      );
      const stopping = daemon.open("stop", "-t", "600", "deaf");
      await until(
        "the container has received SIGTERM",
        async () => (await daemon.ok("logs", "deaf")) === "up\nheard",
      );
      const ended = daemon.end("SIGTERM");
      await until("the daemon is stopping", () => /"shutting down"/.test(daemon.log()));
      assert.deepEqual(await Promise.race([ended, daemon.end("SIGTERM")]), [null, "SIGTERM"]);
      assert.equal((await stopping.end()).status, 1);
      await daemon.start();
      await daemon.ok("kill", "deaf");
    }));

  test("keeps running when the log cannot be written", () =>
    withDaemon(
      async (daemon) => {
        const full = openSync("/dev/full", "w");
        const args = [weftProgram, "daemon", ...daemon.dirs];
        const env = { PATH: process.env.PATH };
        const child = daemon.netns.start(process.execPath, args, {
          cwd: "/",
          env,
          stdio: ["ignore", full, full],
        });
        closeSync(full);
        await until("the daemon responds", () =>
          daemon.client.info().then(
            () => true,
            () => false,
          ),
        );
        await daemon.ok("run", "-d", "--name", "box", "--rootfs", "/", "busybox", "sleep", "1000");
        const { Pid } = (await daemon.client.container("box")).State;
        assert.notEqual(Pid, 0);
        const ended = once(child, "exit");
        child.kill("SIGTERM");
        assert.deepEqual(await ended, [0, null]);
      },
      { started: false },
    ));
});
