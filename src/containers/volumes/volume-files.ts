// Reads and writes volume directories with GNU tar. Archives and volume contents are both untrusted, so tar
// runs confined to the one directory, without network access.

import { execFile } from "node:child_process";
import { createHash } from "node:crypto";
import { once } from "node:events";
import { chmodSync, mkdirSync, mkdtempDisposableSync, renameSync, rmSync, statfsSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import type { Bytes } from "../../api/index.ts";
import { byteSizeText, drained, findBinary, readText, WeftError } from "../../core/index.ts";
import { ConfinedProcess } from "../runtime/index.ts";

/** ACLs travel as extended attributes. `--acls` would store user names, which differ between hosts. */
const xattrOptions = ["--xattrs", "--xattrs-include=*"];
const archiveOptions = ["--format=posix", "--sparse", ...xattrOptions, "."];
/** tar reads and writes one record at a time, and the default of 10 KiB makes a copy CPU-bound. */
const recordSizeOption = "--record-size=64K";
/** The kernel hides `trusted.*` attributes from processes without SYS_ADMIN. */
const capabilities = {
  create: ["DAC_OVERRIDE", "SYS_ADMIN"],
  extract: ["DAC_OVERRIDE", "SYS_ADMIN", "CHOWN", "FOWNER", "FSETID", "MKNOD", "SETFCAP"],
} as const;
type Mode = keyof typeof capabilities;
/** tar's exit code if a file changed while it was read. */
const changedExitCode = 1;
/** TMPFS_MAGIC in statfs(2). */
const tmpfsMagic = 0x01021994;
const idleTimeoutMs = 600_000;
const maxReasonLength = 300;
/** A tar archive ends with two blocks of zeros. */
const endMarker = Buffer.alloc(1024);

/** File operations on volume directories. All throw VOLUME_COPY_FAILED and RUNTIME_MISSING. */
export class VolumeFiles {
  readonly #runDir: string;

  /** `runDir` holds temporary files. Those of a previous daemon are removed. */
  constructor(runDir: string) {
    this.#runDir = runDir;
    rmSync(runDir, { recursive: true, force: true });
  }

  /** Checks that this host has find and can run a suitable tar. */
  async check(signal: AbortSignal): Promise<void> {
    requireBinary("find");
    const options = [...xattrOptions, "--hole-detection=seek", "--version"];
    await readText(this.#tar("create", this.#runDir, options, signal), 4096);
  }

  /** Returns the disk space that a directory occupies. */
  usedBytes(dir: string, signal: AbortSignal): Promise<number> {
    const options = { cwd: "/", timeout: idleTimeoutMs, signal };
    return new Promise((resolve, reject) =>
      // du fails if a running task deletes a file, but still prints the total.
      execFile(requireBinary("du"), ["-sk", dir], options, (error, total) =>
        total === "" ? reject(error) : resolve(Number.parseInt(total, 10) * 1024),
      ),
    );
  }

  /** Reads a directory, seeking past holes. Fails at the end if anything in it has changed since the start. */
  async *archive(dir: string, signal: AbortSignal): AsyncIterable<Uint8Array> {
    const before = await this.#fingerprint(dir, signal);
    // A write through mmap(2) updates a file's timestamps only if the page is clean, so clean all pages.
    await syncFilesystem(dir);
    const code = yield* this.#tar("create", dir, archiveOptions, signal);
    if (code === changedExitCode || before !== (await this.#fingerprint(dir, signal)))
      throw new WeftError(
        "VOLUME_COPY_FAILED",
        "the volume's files changed while they were being copied. Stop the service that writes to them and try again, or back up a running database with a dump",
      );
  }

  /** Returns a hash that changes whenever something in `dir` is written, created, renamed or deleted. */
  async #fingerprint(dir: string, signal: AbortSignal): Promise<string> {
    // tmpfs never cleans a page, so only the contents reveal a write through mmap(2).
    const listing =
      statfsSync(dir).type === tmpfsMagic
        ? this.#tar("create", dir, [...archiveOptions, "--pax-option=delete=atime"], signal)
        : this.#run("find", "create", dir, [dir, "-ignore_readdir_race", "-printf", "%i %C@ %s\n"], signal);
    const hash = createHash("sha256");
    for await (const chunk of listing) hash.update(chunk);
    return hash.digest("hex");
  }

  /** Creates `dir` from an archive and flushes it to disk. */
  async extract(dir: string, archive: Bytes, signal: AbortSignal): Promise<void> {
    mkdirSync(dir);
    chmodSync(dir, 0o755); // in case the archive has no entry for its root
    const options = [...xattrOptions, "--delay-directory-restore", "--warning=xattr-write"];
    await readText(this.#tar("extract", dir, options, signal, rejectTruncated(archive)), 0);
    await syncFilesystem(dir);
  }

  /** Atomically replaces the directory `to`. The kernel refuses unless it is empty. */
  async publish(from: string, to: string): Promise<void> {
    renameSync(from, to);
    await syncFilesystem(to);
  }

  #tar(mode: Mode, dir: string, options: readonly string[], signal: AbortSignal, input?: Bytes) {
    const common = ["--file=-", `--directory=${dir}`, "--numeric-owner", "--warning=none", recordSizeOption];
    return this.#run("tar", mode, dir, [`--${mode}`, ...common, ...options], signal, input);
  }

  /** Runs a program that can reach only `dir`. Yields its output and returns its exit code. */
  async *#run(
    program: string,
    mode: Mode,
    dir: string,
    args: readonly string[],
    signal: AbortSignal,
    input: Bytes = [],
  ): AsyncGenerator<Uint8Array, number> {
    signal.throwIfAborted();
    const confinement = {
      binary: requireBinary(program),
      args,
      environment: {},
      readable: mode === "create" ? [dir] : [],
      writable: mode === "extract" ? [dir] : [],
      isOffline: true,
      capabilities: capabilities[mode],
    };
    mkdirSync(this.#runDir, { recursive: true, mode: 0o700 });
    using bundle = mkdtempDisposableSync(join(this.#runDir, "tar-"));
    return yield* outputOf(new ConfinedProcess(confinement, bundle.path), input, signal);
  }
}

/** Throws VOLUME_COPY_FAILED unless `bytes` fit on the file system of `dir`, with a tenth to spare. */
export function assertSpace(dir: string, bytes: number): void {
  const { bavail, bsize } = statfsSync(dir);
  const [needed, free] = [Math.ceil(bytes * 1.1), bavail * bsize];
  if (needed > free)
    throw new WeftError(
      "VOLUME_COPY_FAILED",
      `not enough disk space: the copy needs ${byteSizeText(needed)}, but only ${byteSizeText(free)} is free`,
    );
}

/**
 * Feeds tar, yields its output and returns its exit code, unless it failed. Any message is a failure, since tar
 * only warns about a lost attribute.
 */
async function* outputOf(tar: ConfinedProcess, input: Bytes, signal: AbortSignal) {
  const { stdin, stdout, stderr } = tar.runtime;
  const closed = once(tar.runtime, "close");
  let reason = "";
  const fail = (text: string) => {
    reason = (reason + text).slice(0, maxReasonLength);
  };
  const kill = () => tar.kill();
  const idle = setTimeout(() => {
    fail(`no progress for ${idleTimeoutMs / 1000}s`);
    kill();
  }, idleTimeoutMs);
  signal.addEventListener("abort", kill);
  stderr.setEncoding("utf8").on("data", fail);
  stdin.on("error", () => {}); // tar stops reading at the end marker or when it fails
  try {
    for await (const chunk of input) {
      if (reason !== "") break;
      idle.refresh();
      if (!stdin.write(chunk)) await drained(stdin);
    }
    stdin.end();
    for await (const chunk of stdout) {
      idle.refresh();
      yield chunk;
    }
    const [code] = await closed;
    if (reason !== "" || ![0, changedExitCode].includes(code))
      throw new WeftError("VOLUME_COPY_FAILED", reason.split("\n")[0] || `tar exited with code ${code}`);
    return code;
  } finally {
    clearTimeout(idle);
    signal.removeEventListener("abort", kill);
    kill();
    stdin.destroy();
    await closed;
  }
}

/** Requires an end marker. tar detects an archive that is cut off within a file, but not between two files. */
async function* rejectTruncated(archive: Bytes): AsyncIterable<Uint8Array> {
  let tail = Buffer.alloc(0);
  for await (const chunk of archive) {
    tail = Buffer.concat([tail, chunk.subarray(-endMarker.length)]).subarray(-endMarker.length);
    yield chunk;
  }
  if (!tail.equals(endMarker))
    throw new WeftError("VOLUME_COPY_FAILED", "the input is truncated or is not a tar archive");
}

async function syncFilesystem(path: string): Promise<void> {
  await promisify(execFile)(requireBinary("sync"), ["-f", path], { cwd: "/", timeout: idleTimeoutMs });
}

function requireBinary(name: string): string {
  const path = findBinary(name);
  if (path !== undefined) return path;
  throw new WeftError("RUNTIME_MISSING", `${name} was not found. Install GNU ${name} to copy volumes`);
}
