import assert from "node:assert/strict";
import { type ChildProcess, spawnSync } from "node:child_process";
import { once } from "node:events";
import {
  closeSync,
  existsSync,
  mkdtempSync,
  openSync,
  readdirSync,
  readFileSync,
  realpathSync,
  rmSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Readable } from "node:stream";
import { text } from "node:stream/consumers";
import { WeftClient } from "../../../src/api/client/index.ts";
import { type Ended, WeftProcess, weftProgram } from "../../cli/weft-program.ts";
import { type TestNetns, withNetns } from "../../netns-fixture.ts";
import { cgroupsOf } from "../../runtime/cgroups-of.ts";
import { netnsSysctls } from "../netns-sysctls.ts";
import { lines, linksIn } from "../test-host.ts";
import { until } from "../until.ts";
import { type ProcessTrace, processTraces } from "./process-traces.ts";

/** A network namespace that acts as a host, with a weft daemon that was started as users start it. */
export interface TestDaemon {
  readonly netns: TestNetns;
  /** A neighbour of the host. Tests connect it if they need it. */
  readonly outside: TestNetns;
  /** A folder for the test's own files. It contains the two folders below. */
  readonly folder: string;
  readonly root: string;
  readonly run: string;
  readonly socketPath: string;
  /** The options `--root` and `--run`, for commands that have them. */
  readonly folders: readonly string[];
  /** A client of the daemon. */
  readonly client: WeftClient;
  /** The daemon's process. Throws if none was started. */
  readonly pid: number;
  /** Runs the command line without input. */
  weft(...args: readonly string[]): Promise<Ended>;
  /** Runs the command line, which must succeed. Returns its output without surrounding spaces. */
  ok(...args: readonly string[]): Promise<string>;
  /** Starts the command line without waiting for its end. */
  open(...args: readonly string[]): WeftProcess;
  /** Starts a daemon with `weft daemon`. Resolves when it is ready. Throws its output if it does not start. */
  start(...options: readonly string[]): Promise<readonly string[]>;
  /** Starts a daemon without waiting for it. */
  launch(...options: readonly string[]): ChildProcess;
  /** Ends the daemon by a signal, by default SIGKILL, and waits for its end. */
  kill(signal?: "SIGKILL" | "SIGTERM"): Promise<void>;
  /** Sends the daemon a signal. Resolves with its exit status and the signal that ended it. */
  end(signal: NodeJS.Signals): Promise<readonly unknown[]>;
  /** Returns the processes of the daemon, its sandboxes and its clients. */
  processes(): readonly ProcessTrace[];
  /** Returns the log of all daemons so far. */
  log(): string;
}

/** Options of a test's daemon. */
export interface TestDaemonOptions {
  /** False if the test starts the daemon itself. */
  readonly started?: boolean;
  /** The name of the root folder in the test's folder. Default: `root`. */
  readonly root?: string;
  /** Called before the daemon starts. */
  readonly prepare?: (daemon: TestDaemon) => void | Promise<void>;
}

/**
 * Runs `work` with a new daemon. Afterwards removes everything with `weft down --purge`. Fails if a link, namespace,
 * mount, process, descriptor, file, nftables table or changed sysctl is left.
 */
export async function withDaemon(
  work: (daemon: TestDaemon) => Promise<void>,
  { started = true, root = "root", prepare }: TestDaemonOptions = {},
): Promise<void> {
  await withNetns(["host", "outside"], async ({ host, outside }) => {
    for (const one of [host, outside]) one.exec("ip", "link", "set", "lo", "up");
    const daemon = new Daemon(host, outside, root);
    try {
      await prepare?.(daemon);
      const before = daemon.traces();
      if (started) await daemon.start();
      await work(daemon);
      await daemon.purge();
      await daemon.assertGone(before);
    } catch (error) {
      console.error(daemon.lastWords());
      throw error;
    } finally {
      await daemon.discard();
    }
  });
}

class Daemon implements TestDaemon {
  readonly netns: TestNetns;
  readonly outside: TestNetns;
  readonly folder = mkdtempSync(join(realpathSync(tmpdir()), "weft-daemon-"));
  readonly root: string;
  readonly run = join(this.folder, "run");
  readonly socketPath = join(this.run, "weft.sock");
  readonly folders: readonly string[];
  readonly client = new WeftClient({ socketPath: this.socketPath });
  readonly #log = join(this.folder, "daemon.log");
  /** The containers that existed when the test ended. */
  #containers: readonly string[] = [];
  #child: ChildProcess | undefined;

  constructor(netns: TestNetns, outside: TestNetns, root: string) {
    this.netns = netns;
    this.outside = outside;
    this.root = join(this.folder, root);
    this.folders = ["--root", this.root, "--run", this.run];
  }

  get pid(): number {
    if (this.#child?.pid === undefined) throw new Error("no daemon was started");
    return this.#child.pid;
  }

  weft(...args: readonly string[]): Promise<Ended> {
    return this.open(...args).end();
  }

  open(...args: readonly string[]): WeftProcess {
    return new WeftProcess(this.socketPath, args, { cwd: "/" });
  }

  async ok(...args: readonly string[]): Promise<string> {
    const { status, stdout, stderr } = await this.weft(...args);
    assert.equal(status, 0, `weft ${args.join(" ")}: ${stderr}`);
    return stdout.trim();
  }

  /** Returns the warnings that `weft up` would print. */
  async start(...options: readonly string[]): Promise<readonly string[]> {
    // the fourth stream of launch is a pipe
    const told: unknown = JSON.parse(await text(this.launch(...options).stdio[3] as Readable));
    if (typeof told === "object" && told !== null && "warnings" in told && Array.isArray(told.warnings))
      return told.warnings.map(String);
    throw new Error(`the daemon did not start: ${JSON.stringify(told)}`);
  }

  launch(...options: readonly string[]): ChildProcess {
    const log = openSync(this.#log, "a");
    try {
      const args = [weftProgram, "daemon", ...this.folders, ...options];
      const child = this.netns.start(process.execPath, args, {
        cwd: "/",
        env: { PATH: process.env.PATH, WEFT_READY_FD: "3" },
        stdio: ["ignore", log, log, "pipe"],
      });
      this.#child = child;
      return child;
    } finally {
      closeSync(log);
    }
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

  processes(): readonly ProcessTrace[] {
    return processTraces(this.folder);
  }

  log(): string {
    return existsSync(this.#log) ? readFileSync(this.#log, "utf8") : "";
  }

  /** The settings that weft may change and must restore. */
  traces() {
    const { netns } = this;
    return {
      links: linksIn(netns),
      addresses: netns.exec("ip", "-oneline", "address"),
      routes: netns.exec("ip", "route", "show", "table", "all"),
      rules: netns.exec("ip", "rule"),
      tables: netns.exec("nft", "list", "ruleset"),
      sysctls: netnsSysctls(netns),
      mounts: lines(readFileSync("/proc/self/mountinfo", "utf8")).filter((one) => one.includes(this.folder)),
      folders: [this.root, this.run].filter((folder) => existsSync(folder)),
      processes: this.processes().map(({ what }) => what),
      cgroups: cgroupsOf(this.#containers),
    };
  }

  /** As a user does it, with or without a running daemon. */
  async purge(): Promise<void> {
    this.#listContainers();
    const netns = ["--netns", this.netns.path];
    await this.ok("down", "--purge", "--volumes", "-f", ...this.folders, ...netns);
    await this.kill(); // `weft down` waited for its end; this waits until Node has noticed
  }

  async assertGone(before: ReturnType<Daemon["traces"]>): Promise<void> {
    // Killed processes may still exist for a moment.
    await until("no process is left", () => this.processes().length === 0).catch(() => {});
    assert.deepEqual(this.traces(), before);
  }

  #listContainers(): void {
    const folder = join(this.root, "containers");
    if (existsSync(folder)) this.#containers = readdirSync(folder);
  }

  /** Returns the end of the log for error messages. */
  lastWords(): string {
    return `The daemon's log ended:\n${this.log().split("\n").slice(-8).join("\n")}`;
  }

  /** Returns the mount points below a folder, the deepest first. */
  #mounts(): readonly string[] {
    return lines(readFileSync("/proc/self/mountinfo", "utf8"))
      .map((line) => line.split(" ")[4] ?? "")
      .filter((point) => point.startsWith(this.folder))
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
        // It has ended.
      }
    }
    const cgroups = cgroupsOf(this.#containers);
    if (cgroups.length > 0) {
      await until("no process is left", () => this.processes().length === 0).catch(() => {});
      spawnSync("rmdir", cgroups, { stdio: "ignore" });
    }
    // With the mounts below, which the daemon may be removing itself.
    for (const point of [join(this.root, "run"), ...this.#mounts()])
      spawnSync("umount", ["-l", point], { stdio: "ignore" });
    rmSync(this.folder, { recursive: true, force: true });
  }
}
