import { once } from "node:events";
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { homedir } from "node:os";
import { join } from "node:path";
import { buffer, text } from "node:stream/consumers";
import type { AuthConfig } from "../api/index.ts";
import { type Clock, WeftError } from "../core/index.ts";
import { ConfinedProcess, findProgram, loggedMessage } from "../runtime/index.ts";

/** One run of skopeo(1). */
export interface SkopeoCall {
  readonly args: readonly string[];
  readonly login?: AuthConfig | undefined;
  readonly input?: string;
  /** An archive on the host, which skopeo can read at `confinedInput`. */
  readonly archive?: string | undefined;
  /** The only place on the host that skopeo can write to. Default: none. */
  readonly writes?: "store" | { readonly directory: string };
  /** Kills skopeo if it reads and writes next to nothing for this long, in ms. Default: five minutes. */
  readonly patienceMs?: number;
  /** Kills skopeo. The call rejects with the signal's reason. */
  readonly signal: AbortSignal;
}

/** The variable that names the settings of skopeo's store. It also marks the processes of this host's skopeo. */
const settingsVariable = "CONTAINERS_STORAGE_CONF";

/** Some mirrors fetch a whole layer before they send its first byte. */
const idleTimeoutMs = 300_000;

const fileCapabilities = ["CHOWN", "DAC_OVERRIDE", "FOWNER"];
/** skopeo unpacks each layer in a chroot of its own, and restores device files and overlayfs attributes there. */
const storeCapabilities = [...fileCapabilities, "FSETID", "MKNOD", "SETFCAP", "SYS_ADMIN", "SYS_CHROOT"];

/** Runs skopeo confined, with weft's own store. The host's policy, certificates and registries.conf(5) apply. */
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
  async run(call: SkopeoCall): Promise<Buffer> {
    const { login, input = "", patienceMs = idleTimeoutMs } = call;
    const over = new AbortController();
    const signal = AbortSignal.any([call.signal, over.signal]);
    signal.throwIfAborted();
    const program = findProgram("skopeo");
    if (program === undefined)
      throw new WeftError(
        "RUNTIME_MISSING",
        "weft needs skopeo for images: install it, on Debian by `apt-get install skopeo`",
      );
    const folder = this.#prepare(login);
    try {
      const skopeo = this.#start(program, call, folder);
      const child = skopeo.runtime;
      signal.addEventListener("abort", () => skopeo.kill(), { once: true });
      this.#watchProgress(skopeo, patienceMs, signal).catch((error: unknown) => over.abort(error));
      child.stdin.on("error", () => {}).end(input); // the exit status tells why skopeo has not read its input
      const [output, log, [status]] = await Promise.all([
        buffer(child.stdout),
        text(child.stderr),
        once(child, "close"),
      ]);
      signal.throwIfAborted();
      if (status === 0) return output;
      const reason = status === null || status > 128 ? "skopeo was killed" : loggedMessage(log);
      throw new WeftError("IMAGE_UNAVAILABLE", reason.slice(-longestReason));
    } finally {
      over.abort();
      rmSync(folder, { recursive: true, force: true });
    }
  }

  #start(binary: string, { args, archive, writes }: SkopeoCall, folder: string): ConfinedProcess {
    const { SSL_CERT_FILE = "", SSL_CERT_DIR = "", CONTAINERS_REGISTRIES_CONF = "" } = process.env;
    const userSettings = [join(homedir(), ".config/containers"), CONTAINERS_REGISTRIES_CONF];
    const credentials = join(folder, "credentials");
    // skopeo login saves the credentials that it has checked.
    const writable =
      writes === "store" ? [this.#store, join(this.#memory, "state")] : [writes?.directory ?? credentials];
    const confinement = {
      binary,
      args,
      environment: {
        ...process.env,
        [settingsVariable]: this.#settings,
        REGISTRY_AUTH_FILE: join(credentials, "auth.json"),
      },
      readable: [...userSettings, SSL_CERT_FILE, ...SSL_CERT_DIR.split(":"), this.#settings, credentials],
      writable,
      inputFile: archive,
      capabilities: writes === "store" ? storeCapabilities : fileCapabilities,
    };
    return new ConfinedProcess(confinement, join(folder, "bundle"));
  }

  /** Rejects with IMAGE_UNAVAILABLE when a process has made no progress for `patienceMs`, and when the signal fires. */
  async #watchProgress(skopeo: ConfinedProcess, patienceMs: number, signal: AbortSignal): Promise<never> {
    for (let idleLooks = 0, before = 0; idleLooks < looksPerPatience; ) {
      await this.#clock.sleep(patienceMs / looksPerPatience, signal);
      const { pid } = skopeo;
      const now = pid === undefined ? 0 : bytesMovedBy(pid);
      idleLooks = now !== undefined && now - before < idleBytes ? idleLooks + 1 : 0;
      before = now ?? 0;
    }
    throw new WeftError("IMAGE_UNAVAILABLE", `no data has arrived for ${patienceMs / 1000} s`);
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

  /** Returns a new folder for one call, with its credentials. */
  #prepare(login: AuthConfig | undefined): string {
    mkdirSync(join(this.#memory, "state"), { recursive: true, mode: 0o700 });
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
    const folder = mkdtempSync(join(this.#memory, "call-"));
    mkdirSync(join(folder, "credentials"));
    const auth = login && Buffer.from(`${login.Username}:${login.Password}`).toString("base64");
    writeFileSync(
      join(folder, "credentials/auth.json"),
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
