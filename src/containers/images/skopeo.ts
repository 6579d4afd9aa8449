import { once } from "node:events";
import { mkdirSync, mkdtempSync, readdirSync, rmSync, statSync, writeFileSync } from "node:fs";
import { homedir } from "node:os";
import { join } from "node:path";
import { buffer, text } from "node:stream/consumers";
import type { AuthConfig } from "../../api/index.ts";
import {
  type Clock,
  isWeftError,
  ociRuntime,
  programs,
  readOrEmpty,
  requireProgram,
  sendSignal,
  tryRead,
  WeftError,
} from "../../core/index.ts";
import { runsInUserNamespace } from "../../linux/kernel/index.ts";
import { ConfinedProcess, loggedMessage } from "../runtime/index.ts";
import { tokenUsername } from "./registry/index.ts";

/** A single invocation of skopeo(1). */
export interface SkopeoCall {
  readonly args: readonly string[];
  readonly login?: AuthConfig | undefined;
  readonly input?: string;
  /** Host path of an archive to expose to skopeo at `confinedInput`. */
  readonly archive?: string | undefined;
  /** The only host location skopeo may write to. Default: none. */
  readonly writes?: "store" | { readonly directory: string };
  /** Kills skopeo if it does almost no I/O for this long. Default: five minutes. */
  readonly timeoutMs?: number;
  /** Aborting kills skopeo and rejects the call with the abort reason. */
  readonly signal: AbortSignal;
}

/** Env var that points skopeo at our storage config. Also identifies the skopeo processes we started. */
const configEnvVar = "CONTAINERS_STORAGE_CONF";

/** Generous because some mirrors fetch an entire layer before sending the first byte. */
const idleTimeoutMs = 300_000;

const fileCapabilities = ["CHOWN", "DAC_OVERRIDE", "FOWNER"];
/** Needed because skopeo unpacks each layer in a chroot, restoring device nodes and overlayfs xattrs. */
const storeCapabilities = [...fileCapabilities, "FSETID", "MKNOD", "SETFCAP", "SYS_ADMIN", "SYS_CHROOT"];

/** Runs a confined skopeo on weft's store, using the host's policy, CAs and registries.conf(5). */
export class Skopeo {
  readonly #store: string;
  readonly #runDir: string;
  readonly #settings: string;
  readonly #clock: Pick<Clock, "sleep">;

  /** `runDir` must be on a tmpfs, so that credentials are never written to disk. */
  constructor(store: string, runDir: string, clock: Pick<Clock, "sleep">) {
    this.#clock = clock;
    this.#store = store;
    this.#runDir = runDir;
    this.#settings = join(runDir, "storage.conf");
  }

  /** Returns skopeo's stdout. Throws RUNTIME_MISSING, or IMAGE_UNAVAILABLE with skopeo's error message. */
  async run(call: SkopeoCall): Promise<Buffer> {
    try {
      return await this.#runOnce(call);
    } catch (error) {
      // A kill says nothing about the image, and a call that writes nothing is safe to repeat.
      if (call.writes !== undefined || !isWeftError(error) || error.details.isKilled !== true) throw error;
      return this.#runOnce(call);
    }
  }

  async #runOnce(call: SkopeoCall): Promise<Buffer> {
    const { login, input = "", timeoutMs = idleTimeoutMs } = call;
    const done = new AbortController();
    const signal = AbortSignal.any([call.signal, done.signal]);
    const [binary] = await Promise.all([requireProgram(programs.skopeo), requireProgram(ociRuntime())]);
    signal.throwIfAborted();
    const dir = this.#prepare(login);
    try {
      const skopeo = this.#start(binary, call, dir);
      const child = skopeo.runtime;
      signal.addEventListener("abort", () => skopeo.kill(), { once: true });
      this.#watchProgress(skopeo, timeoutMs, signal).catch((error: unknown) => done.abort(error));
      child.stdin.on("error", () => {}).end(input); // failures are reported through the exit code
      const [output, log, [status, killer]] = await Promise.all([
        buffer(child.stdout),
        text(child.stderr),
        once(child, "close"),
      ]);
      if (isTimeout(signal) && waitsForRateLimit(log))
        throw new WeftError("IMAGE_UNAVAILABLE", "rate limit exceeded (429 Too Many Requests)");
      signal.throwIfAborted();
      if (status === 0) return output;
      if (status !== null && status <= 128)
        throw new WeftError("IMAGE_UNAVAILABLE", loggedMessage(log).slice(-maxReasonLength));
      const details = { isKilled: true };
      throw new WeftError("IMAGE_UNAVAILABLE", `skopeo was killed (${killer ?? `exit code ${status}`})`, {
        details,
      });
    } finally {
      done.abort();
      rmSync(dir, { recursive: true, force: true });
    }
  }

  #start(binary: string, { args, archive, writes }: SkopeoCall, dir: string): ConfinedProcess {
    const { SSL_CERT_FILE = "", SSL_CERT_DIR = "", CONTAINERS_REGISTRIES_CONF = "" } = process.env;
    const userSettings = [join(homedir(), ".config/containers"), CONTAINERS_REGISTRIES_CONF];
    const credentials = join(dir, "credentials");
    // `skopeo login` writes the credentials back after verifying them.
    const writable =
      writes === "store" ? [this.#store, join(this.#runDir, "state")] : [writes?.directory ?? credentials];
    const confinement = {
      binary,
      args,
      environment: {
        ...process.env,
        [configEnvVar]: this.#settings,
        REGISTRY_AUTH_FILE: join(credentials, "auth.json"),
        // skopeo can't detect a user namespace from its chroot, and would try to set trusted.* attributes.
        ...(runsInUserNamespace() && { _CONTAINERS_USERNS_CONFIGURED: "done" }),
      },
      readable: [...userSettings, SSL_CERT_FILE, ...SSL_CERT_DIR.split(":"), this.#settings, credentials],
      writable,
      inputFile: archive,
      capabilities: writes === "store" ? storeCapabilities : fileCapabilities,
    };
    return new ConfinedProcess(confinement, join(dir, "bundle"));
  }

  /** Rejects with IMAGE_UNAVAILABLE if skopeo stalls for `timeoutMs`. Also rejects on abort. */
  async #watchProgress(skopeo: ConfinedProcess, timeoutMs: number, signal: AbortSignal): Promise<never> {
    for (let idlePolls = 0, before = 0; idlePolls < pollsPerTimeout;) {
      await this.#clock.sleep(timeoutMs / pollsPerTimeout, signal);
      const { pid } = skopeo;
      const now = pid === undefined ? 0 : ioBytesOf(pid);
      idlePolls = now !== undefined && now - before < idleBytes ? idlePolls + 1 : 0;
      before = now ?? 0;
    }
    throw new WeftError("IMAGE_UNAVAILABLE", `no data received for ${timeoutMs / 1000}s`);
  }

  /**
   * Kills skopeo processes left over from a previous daemon and waits for them to exit, so that they can't
   * keep writing to the store.
   */
  async killOrphans(): Promise<void> {
    // The nodes of a lab use the same paths, and their processes are visible here. So the file must be the same too.
    const ownSettings = fileIdOf(this.#settings);
    const isOrphan = (pid: string) =>
      /^\d+$/.test(pid) &&
      environmentOf(pid).includes(`${configEnvVar}=${this.#settings}`) &&
      ownSettings !== undefined &&
      fileIdOf(`/proc/${pid}/root${this.#settings}`) === ownSettings;
    // Repeat the scan, since an orphan may fork just before it is killed.
    for (let attempt = 0; attempt < maxKillAttempts; attempt++) {
      const orphans = readdirSync("/proc").filter(isOrphan);
      if (orphans.length === 0) break;
      for (const pid of orphans) sendSignal(Number(pid), "SIGKILL");
      await this.#clock.sleep(killRetryMs);
    }
    rmSync(this.#runDir, { recursive: true, force: true });
  }

  /** Creates a temporary directory holding the credentials for one call. */
  #prepare(login: AuthConfig | undefined): string {
    mkdirSync(join(this.#runDir, "state"), { recursive: true, mode: 0o700 });
    // See containers-storage.conf(5). The host's config may select another driver or additional stores.
    const settings = [
      "[storage]",
      'driver = "overlay"',
      `graphroot = ${JSON.stringify(this.#store)}`,
      `runroot = ${JSON.stringify(join(this.#runDir, "state"))}`,
      "[storage.options]",
      'pull_options = { enable_partial_images = "false" }', // partial pulls don't compute layer digests
      "[storage.options.overlay]",
      'skip_mount_home = "true"', // otherwise skopeo leaks a host mount
    ];
    if (!readdirSync(this.#runDir).includes("storage.conf"))
      writeFileSync(this.#settings, `${settings.join("\n")}\n`);
    const dir = mkdtempSync(join(this.#runDir, "call-"));
    mkdirSync(join(dir, "credentials"));
    const auth = login && Buffer.from(`${login.Username}:${login.Password}`).toString("base64");
    const identitytoken = login?.Username === tokenUsername ? login.Password : undefined;
    writeFileSync(
      join(dir, "credentials/auth.json"),
      JSON.stringify({ auths: login ? { [login.Registry]: { auth, identitytoken } } : {} }),
    );
    return dir;
  }
}

/** Whether the caller's deadline or the progress watch ended a call, as opposed to a cancellation. */
function isTimeout({ reason }: AbortSignal): boolean {
  return (
    (reason instanceof DOMException && reason.name === "TimeoutError") ||
    isWeftError(reason, "IMAGE_UNAVAILABLE")
  );
}

/** After a 429, skopeo sleeps and retries for 30 s or more (containers/image: docker/docker_client.go). */
function waitsForRateLimit(log: string): boolean {
  return log.includes('msg="Too many requests to ');
}

/** Bounds the wait, so that a process stuck in the kernel can't block daemon startup. */
const maxKillAttempts = 200;
const killRetryMs = 10;

/** skopeo errors can embed a whole page from the registry. Keep only the end, which has the cause. */
const maxReasonLength = 350;

const pollsPerTimeout = 10;
/** I/O below this many bytes per poll counts as idle. The Go runtime always does a little. */
const idleBytes = 256;

/** Returns the total bytes a process has read and written, including sockets and pipes (proc_pid_io(5)). */
function ioBytesOf(pid: number): number | undefined {
  const io = readOrEmpty(`/proc/${pid}/io`); // empty if the process exited, or without I/O accounting
  const [, read, written] = /^rchar: (\d+)\nwchar: (\d+)/.exec(io) ?? [];
  return read === undefined ? undefined : Number(read) + Number(written);
}

function environmentOf(pid: string): readonly string[] {
  return readOrEmpty(`/proc/${pid}/environ`).split("\0");
}

function fileIdOf(path: string): string | undefined {
  const stats = tryRead(() => statSync(path));
  return stats && `${stats.dev}:${stats.ino}`;
}
