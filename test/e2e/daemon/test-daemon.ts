import assert from "node:assert/strict";
import { type ChildProcess, spawnSync } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, readdirSync, readFileSync, realpathSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Readable } from "node:stream";
import { text } from "node:stream/consumers";
import { WeftClient } from "../../../src/api/client/index.ts";
import { openDescriptor } from "../../../src/core/index.ts";
import { type ProcessResult, WeftProcess, weftProgram } from "../../cli/weft-program.ts";
import { cgroupsOf } from "../../containers/runtime/cgroups-of.ts";
import { type TestNetns, withNetns } from "../../support/netns-fixture.ts";
import { netnsSysctls } from "../netns-sysctls.ts";
import { lines, linksIn } from "../test-host.ts";
import { until } from "../until.ts";
import { type RelatedProcess, relatedProcesses } from "./daemon-processes.ts";

/** A real weft daemon process, running in a network namespace that stands in for the host. */
export interface TestDaemon {
  readonly netns: TestNetns;
  /** An external host. It is not connected to `netns` unless the test connects it. */
  readonly outside: TestNetns;
  /** The test's temporary directory, which contains `root` and `run`. */
  readonly dir: string;
  readonly root: string;
  readonly run: string;
  readonly socketPath: string;
  /** The `--root` and `--run` arguments, for commands that accept them. */
  readonly dirs: readonly string[];
  readonly client: WeftClient;
  /** The daemon's PID. Throws if no daemon was started. */
  readonly pid: number;
  /** Runs the CLI with empty stdin. */
  weft(...args: readonly string[]): Promise<ProcessResult>;
  /** Runs the CLI, asserts that it succeeds, and returns its trimmed stdout. */
  ok(...args: readonly string[]): Promise<string>;
  /** Starts the CLI without waiting for it to exit. */
  open(...args: readonly string[]): WeftProcess;
  /** Runs `weft daemon` and resolves once it is ready. Throws with its output if startup fails. */
  start(...options: readonly string[]): Promise<readonly string[]>;
  /** Starts the daemon without waiting for it to be ready. */
  launch(...options: readonly string[]): ChildProcess;
  /** Kills the daemon (SIGKILL by default) and waits for it to exit. */
  kill(signal?: "SIGKILL" | "SIGTERM"): Promise<void>;
  /** Signals the daemon and resolves with `[exitCode, signal]` when it exits. */
  end(signal: NodeJS.Signals): Promise<readonly unknown[]>;
  /** Returns the processes of the daemon, its containers and its clients. */
  processes(): readonly RelatedProcess[];
  /** Returns the daemon log, including earlier runs. */
  log(): string;
}

export interface TestDaemonOptions {
  /** False if the test starts the daemon itself. */
  readonly started?: boolean;
  /** The daemon's root directory, relative to the test directory. Default: `root`. */
  readonly root?: string;
  /** The `weft` command. Default: the one built in this repository. */
  readonly program?: string;
  /** Called before the daemon starts. */
  readonly prepare?: (daemon: TestDaemon) => void | Promise<void>;
}

/**
 * Runs `work` with a new daemon, then cleans up with `weft down --purge`. Fails if any link, namespace,
 * mount, process, file descriptor, file, nftables table or sysctl change is left behind.
 */
export async function withDaemon(
  work: (daemon: TestDaemon) => Promise<void>,
  { started = true, root = "root", program = weftProgram, prepare }: TestDaemonOptions = {},
): Promise<void> {
  await withNetns(["host", "outside"], async ({ host, outside }) => {
    for (const one of [host, outside]) one.exec("ip", "link", "set", "lo", "up");
    const daemon = new Daemon(host, outside, root, program);
    try {
      await prepare?.(daemon);
      const before = daemon.snapshot();
      if (started) await daemon.start();
      await work(daemon);
      await daemon.purge();
      await daemon.assertGone(before);
    } catch (error) {
      console.error(daemon.logTail());
      throw error;
    } finally {
      await daemon.discard();
    }
  });
}

class Daemon implements TestDaemon {
  readonly netns: TestNetns;
  readonly outside: TestNetns;
  readonly dir = mkdtempSync(join(realpathSync(tmpdir()), "weft-daemon-"));
  readonly root: string;
  readonly run = join(this.dir, "run");
  readonly socketPath = join(this.run, "weft.sock");
  readonly dirs: readonly string[];
  readonly client = new WeftClient({ socketPath: this.socketPath });
  readonly #program: string;
  readonly #log = join(this.dir, "daemon.log");
  /** The containers that existed when the test ended. */
  #containers: readonly string[] = [];
  #child: ChildProcess | undefined;

  constructor(netns: TestNetns, outside: TestNetns, root: string, program: string) {
    this.#program = program;
    this.netns = netns;
    this.outside = outside;
    this.root = join(this.dir, root);
    this.dirs = ["--root", this.root, "--run", this.run];
  }

  get pid(): number {
    if (this.#child?.pid === undefined) throw new Error("no daemon was started");
    return this.#child.pid;
  }

  weft(...args: readonly string[]): Promise<ProcessResult> {
    return this.open(...args).end();
  }

  open(...args: readonly string[]): WeftProcess {
    return new WeftProcess(this.socketPath, args, { cwd: "/", program: this.#program });
  }

  async ok(...args: readonly string[]): Promise<string> {
    const { status, stdout, stderr } = await this.weft(...args);
    assert.equal(status, 0, `weft ${args.join(" ")}: ${stderr}`);
    return stdout.trim();
  }

  /** Returns the warnings that `weft up` would print. */
  async start(...options: readonly string[]): Promise<readonly string[]> {
    // `launch` opens fd 3 as a pipe.
    const report: unknown = JSON.parse(await text(this.launch(...options).stdio[3] as Readable));
    if (
      typeof report === "object" &&
      report !== null &&
      "warnings" in report &&
      Array.isArray(report.warnings)
    )
      return report.warnings.map(String);
    throw new Error(`the daemon did not start: ${JSON.stringify(report)}`);
  }

  launch(...options: readonly string[]): ChildProcess {
    using log = openDescriptor(this.#log, "a");
    const args = [this.#program, "daemon", ...this.dirs, ...options];
    const child = this.netns.start(process.execPath, args, {
      cwd: "/",
      env: { PATH: process.env.PATH, WEFT_READY_FD: "3" },
      stdio: ["ignore", log.fd, log.fd, "pipe"],
    });
    this.#child = child;
    return child;
  }

  async kill(signal: "SIGKILL" | "SIGTERM" = "SIGKILL"): Promise<void> {
    const child = this.#child;
    if (child === undefined || child.exitCode !== null || child.signalCode !== null) return;
    const exited = once(child, "exit");
    child.kill(signal);
    await exited;
    child.stdio[3]?.destroy();
  }

  async end(signal: NodeJS.Signals): Promise<readonly unknown[]> {
    const child = this.#child;
    if (child === undefined) throw new Error("no daemon was started");
    const exited = once(child, "exit");
    child.kill(signal);
    const how = await exited;
    child.stdio[3]?.destroy();
    return how;
  }

  processes(): readonly RelatedProcess[] {
    return relatedProcesses(this.dir);
  }

  log(): string {
    return existsSync(this.#log) ? readFileSync(this.#log, "utf8") : "";
  }

  /** Captures the host state that weft may change and must restore. */
  snapshot() {
    const { netns } = this;
    return {
      links: linksIn(netns),
      addresses: netns.exec("ip", "-oneline", "address"),
      routes: netns.exec("ip", "route", "show", "table", "all"),
      rules: netns.exec("ip", "rule"),
      tables: netns.exec("nft", "list", "ruleset"),
      sysctls: netnsSysctls(netns),
      mounts: lines(readFileSync("/proc/self/mountinfo", "utf8")).filter((one) => one.includes(this.dir)),
      dirs: [this.root, this.run].filter((dir) => existsSync(dir)),
      processes: this.processes().map(({ what }) => what),
      cgroups: cgroupsOf(this.#containers),
    };
  }

  /** Purges through the CLI, whether or not the daemon is running. */
  async purge(): Promise<void> {
    this.#listContainers();
    const netns = ["--netns", this.netns.path];
    await this.ok("down", "--purge", "--volumes", "-f", ...this.dirs, ...netns);
    await this.kill(); // already exited; wait for Node to notice
  }

  async assertGone(before: ReturnType<Daemon["snapshot"]>): Promise<void> {
    // Killed processes may still exist for a moment.
    await until("all processes have exited", () => this.processes().length === 0).catch(() => {});
    assert.deepEqual(this.snapshot(), before);
  }

  #listContainers(): void {
    const dir = join(this.root, "containers");
    if (existsSync(dir)) this.#containers = readdirSync(dir);
  }

  /** Returns the last lines of the log, for failure output. */
  logTail(): string {
    return `The daemon's log ended:\n${this.log().split("\n").slice(-8).join("\n")}`;
  }

  /** Returns the mount points under the test directory, deepest first. */
  #mounts(): readonly string[] {
    return lines(readFileSync("/proc/self/mountinfo", "utf8"))
      .map((line) => line.split(" ")[4] ?? "")
      .filter((point) => point.startsWith(this.dir))
      .reverse();
  }

  /** Removes everything that a failed test left behind. */
  async discard(): Promise<void> {
    this.#listContainers();
    this.#child?.kill("SIGKILL");
    for (const { pid } of this.processes()) {
      try {
        process.kill(pid, "SIGKILL");
      } catch {
        // Already exited.
      }
    }
    const cgroups = cgroupsOf(this.#containers);
    if (cgroups.length > 0) {
      await until("all processes have exited", () => this.processes().length === 0).catch(() => {});
      spawnSync("rmdir", cgroups, { stdio: "ignore" });
    }
    // A lazy unmount also detaches submounts, which the daemon may be removing concurrently.
    for (const point of [join(this.root, "run"), ...this.#mounts()])
      spawnSync("umount", ["-l", point], { stdio: "ignore" });
    rmSync(this.dir, { recursive: true, force: true });
  }
}
