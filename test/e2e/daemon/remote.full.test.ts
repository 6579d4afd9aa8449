import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { suite, test } from "node:test";
import { fileURLToPath } from "node:url";
import { WeftProcess } from "../../cli/weft-program.ts";
import { checkTerminal } from "../cluster/channel-steps.ts";
import { until } from "../until.ts";
import { commandLine } from "./daemon-processes.ts";
import { Terminal } from "./terminal.ts";
import { type TestDaemon, withDaemon } from "./test-daemon.ts";

const program = fileURLToPath(new URL("../../cli/remote-program.ts", import.meta.url));
const remote = `'${process.execPath}' '${program}'`;
const start = ({ socketPath }: TestDaemon, ...argv: readonly string[]) =>
  new WeftProcess(socketPath, argv, { program });
const shell = (script: string) => ["busybox", "sh", "-c", script];
const run = ["run", "--rm", "--rootfs", "/"];
const runs = (daemon: TestDaemon, command: string) =>
  daemon.processes().some(({ pid }) => commandLine(pid).endsWith(command));

suite("foreground containers with a remote daemon", () => {
  test("run forwards streams, signals and exit codes, and removes the container", () =>
    withDaemon(async (daemon) => {
      const large = randomBytes(6_000_000).toString("base64");
      const copy = await start(
        daemon,
        ...run,
        "-i",
        ...shell("cat >/tmp/f; cat /tmp/f; echo err >&2; exit 3"),
      ).end(large);
      assert.deepEqual([copy.status, copy.stderr, copy.stdout === large], [3, "err\n", true]);
      const missing = await start(daemon, ...run, "no-such-program").end();
      assert.equal(missing.status, 127, missing.stderr);

      const trapping = start(
        daemon,
        ...run,
        ...shell("trap 'exit 9' INT; echo ready; while :; do sleep 0.1; done"),
      );
      await once(trapping.child.stdout ?? assert.fail(), "readable");
      trapping.child.kill("SIGINT");
      assert.equal((await trapping.end()).status, 9);

      const terminal = new Terminal(
        daemon,
        `(${remote} ${run.join(" ")} yes; echo "status $?" >&2) | head -1`,
      );
      await terminal.shows("status 141");
      await until("no container is left", async () => (await daemon.ok("ps", "-aq")) === "");
    }));

  test("run and exec allocate a TTY, and attach reconnects after a detach", () =>
    withDaemon(async (daemon) => {
      await checkTerminal(daemon, `${remote} run --rm -it --rootfs / busybox sh`);
      const script = `${remote} run -it --name box --rootfs / busybox sh; echo "first $?"; ${remote} attach box; echo "second $?"`;
      const terminal = new Terminal(daemon, script);
      await terminal.shows("# ");
      await checkTerminal(daemon, `${remote} exec -it box busybox sh`);
      terminal.type("A=5\n\x10\x11");
      await terminal.shows("first 0");
      terminal.type("exit $A\n");
      await terminal.shows("second 5");
    }));

  test("a lost client connection stops exec processes but not the container", () =>
    withDaemon(async (daemon) => {
      const clients = [start(daemon, "run", "--name", "box", "--rootfs", "/", "sleep", "4320")];
      await until("the container is running", () => runs(daemon, "sleep 4320"));
      clients.push(start(daemon, "exec", "box", "sleep", "4321"));
      const last = start(daemon, "exec", "box", "sleep", "4322");
      await until(
        "the exec processes are running",
        () => runs(daemon, "sleep 4321") && runs(daemon, "sleep 4322"),
      );
      for (const { child } of clients) child.kill("SIGKILL");
      await until("the first exec process has exited", () => !runs(daemon, "sleep 4321"));
      await daemon.kill("SIGTERM");
      const { status, stderr } = await last.end();
      assert.deepEqual([status, /lost connection to container box:/.test(stderr)], [125, true]);
      await until("the second exec process has exited", () => !runs(daemon, "sleep 4322"));
      assert.ok(runs(daemon, "sleep 4320"));
      await daemon.start();
    }));
});
