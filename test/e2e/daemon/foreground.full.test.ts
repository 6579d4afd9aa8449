import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { createHash } from "node:crypto";
import { once } from "node:events";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import os from "node:os";
import { join } from "node:path";
import { suite, test } from "node:test";
import { WeftProcess, weftProgram } from "../../cli/weft-program.ts";
import { until } from "../until.ts";
import { commandLine } from "./daemon-processes.ts";
import { Terminal } from "./terminal.ts";
import { type TestDaemon, withDaemon } from "./test-daemon.ts";

const shell = (script: string) => ["busybox", "sh", "-c", script];

/**
 * Returns a predicate that is true when `program` has started writing output but has written nothing since
 * the last poll.
 */
function outputStalled(daemon: TestDaemon, program: string): () => boolean {
  let before = 0;
  return () => {
    const process = daemon.processes().find(({ pid }) => commandLine(pid).startsWith(`${program} `));
    if (process === undefined) return false;
    const written = Number(/^wchar: (\d+)/m.exec(readFileSync(`/proc/${process.pid}/io`, "utf8"))?.[1]);
    const isWaiting = written > 0 && written === before;
    before = written;
    return isWaiting;
  };
}

suite("foreground containers", () => {
  test("run starts the container with the caller's working directory and the given hostname and environment", () =>
    withDaemon(async (daemon) => {
      const script = "hostname; pwd; cat here; echo $A >&2; cat; exit 3";
      const dir = join(daemon.dir, "work");
      mkdirSync(dir);
      writeFileSync(join(dir, "here"), "a file of the caller's\n");
      const argv = ["run", "--rm", "-h", "box", "-e", "A=b c", "--rootfs", "/", ...shell(script)];
      const ended = await new WeftProcess(daemon.socketPath, argv, { cwd: dir }).end("not read");
      assert.deepEqual(ended, {
        status: 3,
        stdout: `box\n${dir}\na file of the caller's\n`,
        stderr: "b c\n",
      });
    }));

  test("large binary output from a container reaches a slow reader intact", () =>
    withDaemon(async (daemon) => {
      // 16 MB, more than all the intermediate buffers can hold.
      const perl = "$b = join '', map { chr } 0..255, 2, 3, 10, 2, 2; print $b x 64 for 1..1000";
      const env = { PATH: process.env.PATH, WEFT_HOST: daemon.socketPath };
      const argv = [weftProgram, "run", "--rm", "--rootfs", "/", "perl", "-e", perl];
      const weft = spawn(process.execPath, argv, { cwd: "/", env, stdio: ["ignore", "pipe", "inherit"] });
      const ended = once(weft, "close");
      await once(weft.stdout, "readable");
      await until("the container blocks on the reader", outputStalled(daemon, "perl"));
      const digest = createHash("sha256");
      for await (const chunk of weft.stdout) digest.update(chunk);
      assert.deepEqual(await ended, [0, null]);
      const bytes = Buffer.from([...Array(256).keys(), 2, 3, 10, 2, 2]);
      const expected = createHash("sha256");
      for (let i = 0; i < 64_000; i++) expected.update(bytes);
      assert.equal(digest.digest("hex"), expected.digest("hex"));
    }));

  test("run forwards signals to the container", () =>
    withDaemon(async (daemon) => {
      const script = "trap 'echo caught; exit 9' HUP; echo ready; while :; do sleep 0.05; done";
      const catching = daemon.open("run", "--rm", "--rootfs", "/", ...shell(script));
      await waitForOutput(catching);
      catching.child.kill("SIGHUP");
      assert.deepEqual(await catching.end(), { status: 9, stdout: "ready\ncaught\n", stderr: "" });
      const plain = daemon.open(
        ..."run --rm --init --rootfs /".split(" "),
        ...shell("echo ready; exec sleep 1000"),
      );
      await waitForOutput(plain);
      plain.child.kill("SIGINT");
      assert.equal((await plain.end()).status, 128 + os.constants.signals.SIGINT);
    }));

  test("interrupting run during startup stops the container", () =>
    withDaemon(async (daemon) => {
      const runs = (program: string) => () => daemon.processes().some(({ what }) => what.includes(program));
      const stages: Readonly<Record<string, () => boolean | Promise<boolean>>> = {
        "weft is loading": () => true,
        "the container is created": async () => (await daemon.client.containers()).length > 0,
        "conmon runs": runs("conmon"),
        "the OCI runtime runs": () => runs("runc")() || runs("crun")(),
        "the container is running": async () => (await daemon.client.containers())[0]?.State === "running",
      };
      for (const [stage, isReached] of Object.entries(stages)) {
        const weft = daemon.open("run", "--rm", "--rootfs", "/", "sleep", "1000");
        await until(stage, isReached);
        weft.child.kill("SIGTERM");
        assert.ok([null, 143].includes((await weft.end()).status), stage);
        await until("no container is left", async () => (await daemon.ok("ps", "-aq")) === "");
      }
    }));

  test("killing the daemon affects neither the container nor the attached client", () =>
    withDaemon(async (daemon) => {
      const script = "echo ready; read line; echo $line; exit 5";
      const weft = daemon.open("run", "-i", "--name", "lasting", "--rootfs", "/", ...shell(script));
      await waitForOutput(weft);
      await daemon.kill();
      const ended = await weft.end("typed\n");
      assert.deepEqual([ended.status, ended.stdout], [5, "ready\ntyped\n"]);
      await daemon.start();
      const { State } = await daemon.client.container("lasting");
      assert.deepEqual([State.Status, State.ExitCode], ["exited", 5]);
    }));

  test("exec inherits the container's environment and working directory unless overridden", () =>
    withDaemon(async (daemon) => {
      const own = ["-e", "A=1", "-e", "B=2", "-w", "/etc", "-h", "box"];
      await daemon.ok("run", "-d", "--name", "db", ...own, "--rootfs", "/", "sleep", "1000");
      const script = "hostname; pwd; echo $A$B; exit 4";
      const inherited = await daemon.weft("exec", "-e", "B=3", "db", ...shell(script));
      assert.deepEqual(inherited, { status: 4, stdout: "box\n/etc\n13\n", stderr: "" });
      const options = ["-i", "-u", "65534:65534", "-w", "/usr"];
      const typed = daemon.open("exec", ...options, "db", ...shell("id -u; pwd; cat"));
      assert.equal((await typed.end("typed")).stdout, "65534\n/usr\ntyped");
      await daemon.ok("stop", "-t", "0", "db");
      const { status, stderr } = await daemon.weft("exec", "db", "true");
      assert.deepEqual([status, stderr], [125, "weft: container db is not running\n"]);
    }));

  test("attach forwards stdin and signals, and returns the container's exit code", () =>
    withDaemon(async (daemon) => {
      await daemon.ok("run", "-d", "-i", "--name", "cat", "--init", "--rootfs", "/", "cat");
      const cat = daemon.open("attach", "cat");
      cat.child.stdin?.write("one\n");
      await waitForOutput(cat);
      cat.child.kill("SIGINT");
      assert.deepEqual(await cat.end(), { status: 130, stdout: "one\n", stderr: "" });
      await daemon.ok("run", "-d", "-i", "--name", "head", "--rootfs", "/", ...shell("head -n1; exit 6"));
      const head = await daemon.open("attach", "head").end("y\n".repeat(500_000)); // overflows the pipe buffer
      assert.deepEqual(head, { status: 6, stdout: "y\n", stderr: "" });
      const rejected = await daemon.weft("attach", "head");
      assert.deepEqual(
        [rejected.status, rejected.stderr],
        [1, "weft: cannot attach to a stopped container. Start head first\n"],
      );
    }));

  test("a container with a TTY keeps running after the user presses the detach keys", () =>
    withDaemon(async (daemon) => {
      const run = `weft run -it --name box --detach-keys ctrl-x --rootfs / busybox sh -c 'stty size; cat'`;
      const terminal = new Terminal(
        daemon,
        `stty rows 30 cols 100; ${run}; echo "left: $?"; weft attach box`,
      );
      await terminal.shows("30 100");
      terminal.type("one\n");
      await terminal.shows("one\none");
      terminal.type("\x18"); // ctrl-x
      await terminal.shows("left: 0");
      assert.equal((await daemon.client.container("box")).State.Running, true);
      terminal.type("two\n");
      await terminal.shows("two\ntwo");
    }));
});

async function waitForOutput({ child }: WeftProcess): Promise<void> {
  // This does not consume the data: `WeftProcess` still collects it.
  await once(child.stdout ?? assert.fail("no output"), "data");
}
