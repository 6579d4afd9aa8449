import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { buffer, text } from "node:stream/consumers";
import type { Login } from "../api/index.ts";
import { type Clock, WeftError } from "../core/index.ts";
import { findProgram, loggedMessage } from "../runtime/index.ts";

/** One run of skopeo(1). */
export interface SkopeoCall {
  readonly args: readonly string[];
  readonly login?: Login | undefined;
  readonly input?: string;
  /** Kills skopeo if it reads and writes next to nothing for this time, in ms. It would wait for a silent server for ever. */
  readonly patienceMs?: number;
  /** Kills skopeo. The call rejects with the signal's reason. */
  readonly signal: AbortSignal;
}

/** The variable that names the settings of skopeo's store. It also marks the processes of this host's skopeo. */
const settingsVariable = "CONTAINERS_STORAGE_CONF";

/** Runs skopeo with weft's own store. The host's policy, certificates and registries.conf(5) hold. */
export class Skopeo {
  readonly #store: string;
  readonly #memory: string;
  readonly #settings: string;
  readonly #clock: Pick<Clock, "sleep">;

  /** `memory` is a folder on a tmpfs, so that no login reaches a disk. */
  constructor(store: string, memory: string, clock: Pick<Clock, "sleep">) {
    this.#clock = clock;
    this.#store = store;
    this.#memory = memory;
    this.#settings = join(memory, "storage.conf");
  }

  /** Returns skopeo's output. Throws RUNTIME_MISSING, and IMAGE_UNAVAILABLE with skopeo's words. */
  async run({ args, login, input = "", patienceMs, signal: callers }: SkopeoCall): Promise<Buffer> {
    const over = new AbortController();
    const signal = AbortSignal.any([callers, over.signal]);
    signal.throwIfAborted();
    const program = findProgram("skopeo");
    if (program === undefined)
      throw new WeftError(
        "RUNTIME_MISSING",
        "weft needs skopeo for images: install it, on Debian by `apt-get install skopeo`",
      );
    const folder = this.#prepare(login);
    const child = spawn(program, args, {
      cwd: "/",
      detached: true, // other processes unpack the layers, and a kill has to reach them too
      env: {
        ...process.env,
        [settingsVariable]: this.#settings,
        REGISTRY_AUTH_FILE: join(folder, "auth.json"),
      },
    });
    const kill = () => child.pid !== undefined && killProcess(-child.pid);
    signal.addEventListener("abort", kill);
    if (patienceMs !== undefined && child.pid !== undefined)
      this.#watchProgress(child.pid, patienceMs, signal).catch((error: unknown) => over.abort(error));
    try {
      child.stdin.on("error", () => {}).end(input); // the exit status tells why skopeo has not read its input
      const [output, log, [status, killedBy]] = await Promise.all([
        buffer(child.stdout),
        text(child.stderr),
        once(child, "close"),
      ]);
      signal.throwIfAborted();
      if (status === 0) return output;
      if (killedBy !== null) kill();
      const reason = killedBy === null ? loggedMessage(log) : `skopeo was ended by ${killedBy}`;
      throw new WeftError("IMAGE_UNAVAILABLE", reason.slice(-longestReason));
    } finally {
      signal.removeEventListener("abort", kill);
      over.abort();
      rmSync(folder, { recursive: true, force: true });
    }
  }

  /** Rejects with IMAGE_UNAVAILABLE when a process has made no progress for `patienceMs`, and when the signal fires. */
  async #watchProgress(pid: number, patienceMs: number, signal: AbortSignal): Promise<never> {
    for (let idleLooks = 0, before = 0; idleLooks < looksPerPatience; ) {
      await this.#clock.sleep(patienceMs / looksPerPatience, signal);
      const now = bytesMovedBy(pid);
      idleLooks = now !== undefined && now - before < idleBytes ? idleLooks + 1 : 0;
      before = now ?? 0;
    }
    throw new WeftError("IMAGE_UNAVAILABLE", `the registry has sent nothing for ${patienceMs / 1000} s`);
  }

  /** Kills the processes of skopeo that have outlived an earlier daemon, and waits for their end. They would go on writing to the store. */
  async killOrphans(): Promise<void> {
    const isOrphan = (pid: string) =>
      /^\d+$/.test(pid) && environmentOf(pid).includes(`${settingsVariable}=${this.#settings}`);
    // An orphan can start another process just before it dies.
    for (let look = 0; look < mostLooks; look++) {
      const orphans = readdirSync("/proc").filter(isOrphan);
      if (orphans.length === 0) break;
      for (const pid of orphans) killProcess(Number(pid));
      await this.#clock.sleep(lookAgainMs);
    }
    rmSync(this.#memory, { recursive: true, force: true });
  }

  /** Returns a new folder for the login of one call. */
  #prepare(login: Login | undefined): string {
    mkdirSync(this.#memory, { recursive: true, mode: 0o700 });
    // containers-storage.conf(5). The host's own file may name another driver, or further stores.
    const settings = [
      "[storage]",
      'driver = "overlay"',
      `graphroot = ${JSON.stringify(this.#store)}`,
      `runroot = ${JSON.stringify(join(this.#memory, "state"))}`,
      "[storage.options]",
      'pull_options = { enable_partial_images = "false" }', // such a pull would not compute a layer's digest
      "[storage.options.overlay]",
      'skip_mount_home = "true"', // or skopeo would leave a mount on the host
    ];
    if (!readdirSync(this.#memory).includes("storage.conf"))
      writeFileSync(this.#settings, `${settings.join("\n")}\n`);
    const folder = mkdtempSync(join(this.#memory, "login-"));
    const auth = login && Buffer.from(`${login.Username}:${login.Password}`).toString("base64");
    writeFileSync(
      join(folder, "auth.json"),
      JSON.stringify({ auths: login ? { [login.Registry]: { auth } } : {} }),
    );
    return folder;
  }
}

/** A process that hangs in the kernel must not keep the daemon from starting. */
const mostLooks = 200;
const lookAgainMs = 10;

/** A registry can put a whole page into skopeo's message. The cause comes last. */
const longestReason = 350;

const looksPerPatience = 10;
/** A Go program that waits still moves a few bytes between two looks, to wake its threads. */
const idleBytes = 256;

/** Returns how many bytes a process has read and written, also on sockets and pipes (proc_pid_io(5)). */
function bytesMovedBy(pid: number): number | undefined {
  try {
    const [, read, written] =
      /^rchar: (\d+)\nwchar: (\d+)/.exec(readFileSync(`/proc/${pid}/io`, "utf8")) ?? [];
    return Number(read) + Number(written);
  } catch {
    return undefined; // the process has ended, or the kernel does not count
  }
}

function killProcess(pid: number): void {
  try {
    process.kill(pid, "SIGKILL");
  } catch {
    // It has ended.
  }
}

function environmentOf(pid: string): readonly string[] {
  try {
    return readFileSync(`/proc/${pid}/environ`, "utf8").split("\0");
  } catch {
    return []; // the process has ended
  }
}
