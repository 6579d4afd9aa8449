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
import { commandLine } from "./process-traces.ts";
import { Terminal } from "./terminal.ts";
import { type TestDaemon, withDaemon } from "./test-daemon.ts";

const shell = (script: string) => ["busybox", "sh", "-c", script];

/** Returns a check that is true once a program in a sandbox has written, and writes nothing between two calls. */
function writesNothing(daemon: TestDaemon, program: string): () => boolean {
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

suite("commands in the foreground", () => {
  test("run passes the environment, host name, folder and streams to the command, and returns its exit status", () =>
    withDaemon(async (daemon) => {
      const script = "hostname; pwd; cat here; echo $A >&2; cat; exit 3";
      const folder = join(daemon.folder, "work");
      mkdirSync(folder);
      writeFileSync(join(folder, "here"), "a file of the caller's\n");
      const argv = ["run", "--rm", "-h", "box", "-e", "A=b c", "--rootfs", "/", ...shell(script)];
      const ended = await new WeftProcess(daemon.socketPath, argv, { cwd: folder }).end("not read");
      assert.deepEqual(ended, {
        status: 3,
        stdout: `box\n${folder}\na file of the caller's\n`,
        stderr: "b c\n",
      });
    }));

  test("a slow reader gets every byte, including those that look like conmon's marks", () =>
    withDaemon(async (daemon) => {
      // 16 MB, which is more than all buffers on the way can take
      const perl = "$b = join '', map { chr } 0..255, 2, 3, 10, 2, 2; print $b x 64 for 1..1000";
      const env = { PATH: process.env.PATH, WEFT_HOST: daemon.socketPath };
      const argv = [weftProgram, "run", "--rm", "--rootfs", "/", "perl", "-e", perl];
      const weft = spawn(process.execPath, argv, { cwd: "/", env, stdio: ["ignore", "pipe", "inherit"] });
      const ended = once(weft, "close");
      await once(weft.stdout, "readable");
      await until("the command waits for its reader", writesNothing(daemon, "perl"));
      const digest = createHash("sha256");
      for await (const chunk of weft.stdout) digest.update(chunk);
      assert.deepEqual(await ended, [0, null]);
      const bytes = Buffer.from([...Array(256).keys(), 2, 3, 10, 2, 2]);
      const expected = createHash("sha256");
      for (let i = 0; i < 64_000; i++) expected.update(bytes);
      assert.equal(digest.digest("hex"), expected.digest("hex"));
    }));

  test("signals reach the command, which may handle them; otherwise the exit status is 128 plus the signal's number", () =>
    withDaemon(async (daemon) => {
      const script = "trap 'echo caught; exit 9' HUP; echo ready; while :; do sleep 0.05; done";
      const catching = daemon.open("run", "--rm", "--rootfs", "/", ...shell(script));
      await spoken(catching);
      catching.child.kill("SIGHUP");
      assert.deepEqual(await catching.end(), { status: 9, stdout: "ready\ncaught\n", stderr: "" });
      const plain = daemon.open(
        ..."run --rm --init --rootfs /".split(" "),
        ...shell("echo ready; exec sleep 1000"),
      );
      await spoken(plain);
      plain.child.kill("SIGINT");
      assert.equal((await plain.end()).status, 128 + os.constants.signals.SIGINT);
    }));

  test("a signal during the start ends the command, and --rm removes the sandbox", () =>
    withDaemon(async (daemon) => {
      const runs = (program: string) => () => daemon.processes().some(({ what }) => what.includes(program));
      const stages: Readonly<Record<string, () => boolean | Promise<boolean>>> = {
        "weft is loading": () => true,
        "the sandbox is recorded": async () => (await daemon.client.containers()).length > 0,
        "conmon runs": runs("conmon"),
        "the OCI runtime runs": runs("runc"),
        "the command runs": async () => (await daemon.client.containers())[0]?.State === "running",
      };
      for (const [stage, isReached] of Object.entries(stages)) {
        const weft = daemon.open("run", "--rm", "--rootfs", "/", "sleep", "1000");
        await until(stage, isReached);
        weft.child.kill("SIGTERM");
        assert.ok([null, 143].includes((await weft.end()).status), stage);
        await until("no sandbox is left", async () => (await daemon.ok("ps", "-aq")) === "");
      }
    }));

  test("killing the daemon affects neither the command nor its caller", () =>
    withDaemon(async (daemon) => {
      const script = "echo ready; read line; echo $line; exit 5";
      const weft = daemon.open("run", "-i", "--name", "lasting", "--rootfs", "/", ...shell(script));
      await spoken(weft);
      await daemon.kill();
      const ended = await weft.end("typed\n");
      assert.deepEqual([ended.status, ended.stdout], [5, "ready\ntyped\n"]);
      await daemon.start();
      const { State } = await daemon.client.container("lasting");
      assert.deepEqual([State.Status, State.ExitCode], ["exited", 5]);
    }));

  test("exec uses the command's environment and folder, or the given ones", () =>
    withDaemon(async (daemon) => {
      const own = ["-e", "A=1", "-e", "B=2", "-w", "/etc", "-h", "box"];
      await daemon.ok("run", "-d", "--name", "db", ...own, "--rootfs", "/", "sleep", "1000");
      const script = "hostname; pwd; echo $A$B; exit 4";
      const beside = await daemon.weft("exec", "-e", "B=3", "db", ...shell(script));
      assert.deepEqual(beside, { status: 4, stdout: "box\n/etc\n13\n", stderr: "" });
      const options = ["-i", "-u", "65534:65534", "-w", "/usr"];
      const typed = daemon.open("exec", ...options, "db", ...shell("id -u; pwd; cat"));
      assert.equal((await typed.end("typed")).stdout, "65534\n/usr\ntyped");
      await daemon.ok("stop", "-t", "0", "db");
      const { status, stderr } = await daemon.weft("exec", "db", "true");
      assert.deepEqual([status, stderr], [125, "weft: sandbox db is not running\n"]);
    }));

  test("attach passes on input and signals, and ends when the command no longer reads", () =>
    withDaemon(async (daemon) => {
      await daemon.ok("run", "-d", "-i", "--name", "cat", "--init", "--rootfs", "/", "cat");
      const cat = daemon.open("attach", "cat");
      cat.child.stdin?.write("one\n");
      await spoken(cat);
      cat.child.kill("SIGINT");
      assert.deepEqual(await cat.end(), { status: 130, stdout: "one\n", stderr: "" });
      await daemon.ok("run", "-d", "-i", "--name", "head", "--rootfs", "/", ...shell("head -n1; exit 6"));
      const head = await daemon.open("attach", "head").end("y\n".repeat(500_000)); // more than a pipe can take
      assert.deepEqual(head, { status: 6, stdout: "y\n", stderr: "" });
      const refused = await daemon.weft("attach", "head");
      assert.deepEqual(
        [refused.status, refused.stderr],
        [1, "weft: cannot attach to a stopped sandbox: start head first\n"],
      );
    }));

  test("the command's terminal has the size of the caller's, and the detach keys leave the command running", () =>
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

/** Waits until a command has written a text. */
async function spoken({ child }: WeftProcess): Promise<void> {
  // The client's output arrives on the collected stream too.
  await once(child.stdout ?? assert.fail("no output"), "data");
}
