// Checks for `weft service exec` and `weft port-forward`, shared by the weft, Docker and Podman tests.
import assert from "node:assert/strict";
import type { ChildProcess } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { Socket } from "node:net";
import { buffer } from "node:stream/consumers";
import { parseAddress } from "../../../src/core/index.ts";
import { openTcpTo } from "../../../src/linux/kernel/index.ts";
import { runWeft, weftProgram } from "../../cli/weft-program.ts";
import { Terminal } from "../daemon/terminal.ts";
import { until } from "../until.ts";
import type { TestNode } from "./test-cluster.ts";

/** A task command that echoes on port 7, returns its hostname on port 8 and serves HTTP on 127.0.0.1:80. */
export const echoTask = [
  ...["sh", "-c"],
  "echo begun; nc -ll -p 8 -e hostname & httpd -f -p 127.0.0.1:80 -h /etc & exec nc -ll -p 7 -e cat",
];

/** A `weft` process in a node's network namespace, with its output so far. */
export class RunningWeft {
  readonly child: ChildProcess;
  readonly status: Promise<number | null>;
  stdout = "";
  stderr = "";

  constructor(node: TestNode, ...args: readonly string[]) {
    this.child = node.start(process.execPath, ["--", weftProgram, "-H", node.socketPath, ...args], {
      stdio: "pipe",
    });
    this.status = once(this.child, "close").then(([status]) => status);
    for (const name of ["stdout", "stderr"] as const)
      this.child[name]?.on("data", (chunk) => {
        this[name] += chunk;
      });
  }

  prints(text: string): Promise<void> {
    const all = () => this.stdout + this.stderr;
    return until(`weft prints ${text}`, () => all().includes(text), all);
  }

  /** Returns the local ports that `weft port-forward` is listening on, in argument order. */
  async ports(): Promise<readonly number[]> {
    await this.prints("Forwarding");
    return Array.from(this.stdout.matchAll(/^Forwarding 127\.0\.0\.1:(\d+)/gm), ([, port]) => Number(port));
  }
}

/** Opens a TCP connection from inside a node, to loopback by default. */
export function dial({ netns }: TestNode, port = 0, address = "127.0.0.1"): Socket {
  return new Socket({ fd: openTcpTo(netns, { address: parseAddress(address), port }), allowHalfOpen: true });
}

/** Sends `bytes`, half-closes the socket, and returns the full response. */
export function exchange(socket: Socket, bytes: Uint8Array | string = ""): Promise<Buffer> {
  return buffer(socket.end(bytes));
}

/** Waits until no process in the task has `text` in its command line. */
export function untilGone(manager: TestNode, task: string, text: string): Promise<void> {
  return until(
    `${text} has exited`,
    async () => !(await manager.ok("service", "exec", task, "ps")).includes(text),
  );
}

/** Verifies `service exec` stdio, options, exit codes, signals and TTY handling. */
export async function checkExec(
  manager: TestNode,
  task: string,
  engine?: "docker" | "podman",
): Promise<void> {
  const exec = ["service", "exec"];
  const script = "cat; echo $A $(pwd) $(id -u) >&2; exit 3";
  assert.deepEqual(
    await runWeft(
      manager.socketPath,
      [...exec, "-i", "-e", "A=b", "-w", "/tmp", "-u", "7", task, "sh", "-c", script],
      "in",
    ),
    { status: 3, stdout: "in", stderr: "b /tmp 7\n" },
  );
  assert.equal(await manager.ok(...exec, task, "cat"), "", "stdin should be empty without -i");
  const missing = await manager.weft(...exec, task, "no-such-program");
  assert.match(missing.stdout + missing.stderr, /no-such-program/);
  assert.ok([126, 127].includes(missing.status ?? 0), `status ${missing.status}`); // varies by engine

  const large = randomBytes(24_000_000).toString("base64");
  const copy = await runWeft(manager.socketPath, [...exec, "-i", task, "cat"], large);
  assert.deepEqual(
    [copy.status, copy.stderr, copy.stdout.length, copy.stdout === large],
    [0, "", large.length, true],
  );

  const early = await runWeft(
    manager.socketPath,
    [...exec, "-i", task, "sh", "-c", "head -c 5; exit 3"],
    large,
  );
  assert.equal(early.status, 3);
  // Podman 5 occasionally drops the output of a process that exits with unread input, even in `podman exec`.
  if (engine !== "podman" || early.stdout !== "") assert.equal(early.stdout, large.slice(0, 5));

  const trap = "trap 'echo caught; exit 9' INT; echo ready; while :; do sleep 0.1; done";
  const trapping = new RunningWeft(manager, ...exec, task, "sh", "-c", trap);
  await trapping.prints("ready");
  trapping.child.kill("SIGINT");
  assert.deepEqual([await trapping.status, trapping.stdout], [9, "ready\ncaught\n"]);

  const ignoresHup = new RunningWeft(
    manager,
    ...exec,
    task,
    "sh",
    "-c",
    "trap '' HUP; echo ready; sleep 4321; :",
  );
  await ignoresHup.prints("ready");
  ignoresHup.child.kill("SIGKILL");
  await untilGone(manager, task, "sleep 4321");

  await checkTerminal(manager, `weft service exec -it ${task} sh`);
}

/** Verifies `service run` stdio, exit codes, TTY handling and cleanup. The service must have no replicas. */
export async function checkRun(manager: TestNode, service: string): Promise<void> {
  const run = ["service", "run", "--rm", "-T", "-e", "A=b", service];
  assert.deepEqual(await manager.weft(...run, "sh", "-c", "printf first; echo $A >&2; exit 7"), {
    status: 7,
    stdout: "first",
    stderr: "b\n",
  });
  const missing = await manager.weft(...run, "no-such-program");
  assert.match(missing.stderr, /no-such-program/);
  assert.notEqual(missing.status, 0);

  const binary = randomBytes(24_000_000);
  const cat = new RunningWeft(manager, ...run, "cat");
  cat.child.stdin?.end(binary);
  const copy = await buffer(cat.child.stdout ?? assert.fail());
  assert.deepEqual([await cat.status, cat.stderr, copy.length], [0, "", binary.length]);
  assert.ok(copy.equals(binary));

  await checkTerminal(manager, `weft service run ${service} sh`);

  const abandoned = new RunningWeft(manager, ...run, "sh", "-c", "echo ready; sleep 1000");
  await abandoned.prints("ready");
  abandoned.child.kill("SIGKILL");
  await until("the one-off tasks are removed", async () =>
    (await manager.client.clusterTasks()).every(({ Service }) => Service !== service),
  );
}

/** Verifies an interactive shell's initial size, resizing, Ctrl-C, long output and exit code. */
export async function checkTerminal(daemon: { readonly socketPath: string }, command: string): Promise<void> {
  const terminal = new Terminal(daemon, `tty; stty rows 31 cols 97; ${command}; echo "status $?"`);
  await terminal.shows("# ");
  // Docker 20.10 can only set the size after the process has started.
  terminal.type("until stty size | grep 97; do sleep 0.1; done\n");
  await terminal.shows("31 97");
  terminal.resize(40, 120);
  terminal.type("until [ \"$(stty size)\" = '40 120' ]; do sleep 0.1; done; echo size$((1+1))\n");
  await terminal.shows("size2");
  terminal.type("sh -c 'echo sleep$((1+1)); exec sleep 1000'\n");
  await terminal.shows("sleep2");
  terminal.type("\x03");
  await terminal.shows("^C");
  terminal.type("seq 50000; exit 4\n");
  await terminal.shows("status 4");
  assert.match(terminal.shown, /\n49999\n50000\n/);
}

/** Verifies port forwarding to a task running {@link echoTask}. */
export async function checkForward(manager: TestNode, task: string): Promise<void> {
  const forward = new RunningWeft(manager, "port-forward", `0:${task}:7`, `0:${task}:80`, `0:${task}:9`);
  const [echo, web, closed] = await forward.ports();
  const large = randomBytes(32_000_000);
  assert.ok((await exchange(dial(manager, echo), large)).equals(large));
  assert.equal(String(await exchange(dial(manager, echo, "::1"), "six")), "six");
  assert.match(
    String(await exchange(dial(manager, web), "GET /hosts HTTP/1.0\r\n\r\n")),
    /200 OK.*localhost/s,
  );
  await assert.rejects(exchange(dial(manager, closed)), { code: "ECONNRESET" });
  await forward.prints("listens on 7, 8, 80, not on 9");
  forward.child.kill("SIGINT");
  assert.equal(await forward.status, 0);
}
