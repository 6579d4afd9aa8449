import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { copyFileSync, existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import type { ProcessResult } from "../../cli/weft-program.ts";
import { makeBusyboxRoot } from "../../containers/runtime/busybox-root.ts";
import { findProgram } from "../../support/peers/programs.ts";
import { until } from "../until.ts";
import type { TestDaemon } from "./test-daemon.ts";

/** A malicious user who controls a container's rootfs and runs as root in it with default capabilities. */
export interface Attacker {
  /** The containers' root filesystem, containing busybox and perl. */
  readonly rootfs: string;
  /** `weft run` flags for an attacker container. Any number of them can mount {@link shared} at /shared. */
  readonly options: readonly string[];
  /** A directory for exchanging files between the attacker and the test. */
  readonly shared: string;
  /** A host file that no container should be able to read. */
  readonly secretFile: string;
}

const secret = "the host's secret";

/** Creates the attacker's directories and the secret file. */
export function createAttacker({ dir }: TestDaemon): Attacker {
  const rootfs = makeBusyboxRoot(dir);
  addPerl(rootfs);
  const shared = join(dir, "shared");
  mkdirSync(shared);
  const secretFile = join(dir, "secret");
  writeFileSync(secretFile, secret);
  const options = ["--rootfs", rootfs, "-v", `${shared}:/shared`, "--allow-multiple-writers"];
  return { rootfs, shared, secretFile, options };
}

/** Installs Perl, which can make arbitrary system calls without extra modules. */
function addPerl(rootfs: string): void {
  const perl = findProgram("perl");
  copyFileSync(perl, join(rootfs, "bin/perl"));
  addLibraries(rootfs, perl);
}

/** Copies a host binary's shared libraries into `rootfs`. */
export function addLibraries(rootfs: string, program: string): void {
  const { stdout } = spawnSync("ldd", [program], { encoding: "utf8" });
  for (const library of stdout.match(/\/\S+/g) ?? []) {
    mkdirSync(join(rootfs, dirname(library)), { recursive: true });
    copyFileSync(library, join(rootfs, library));
  }
}

/** Waits for the attacker to write a file in the shared directory and returns its contents. */
export async function readShared({ shared }: Attacker, name: string): Promise<string> {
  const file = join(shared, name);
  await until(`the attacker wrote ${name}`, () => existsSync(file) && readFileSync(file).length > 0);
  return readFileSync(file, "utf8").trim();
}

/** Far longer than any command needs, but shorter than the kernel's 45 s lease break time. */
const timeoutMs = 25_000;

/** Runs a weft command and fails the test if it times out. */
export async function runTimed(daemon: TestDaemon, ...args: readonly string[]): Promise<ProcessResult> {
  const weft = daemon.open(...args);
  using _timer = setTimeout(() => weft.child.kill("SIGKILL"), timeoutMs);
  const ended = await weft.end();
  assert.notEqual(ended.status, null, `weft ${args.join(" ")} timed out`);
  return ended;
}

/** Like {@link runTimed}, but also requires exit code 0. */
export async function okTimed(daemon: TestDaemon, ...args: readonly string[]): Promise<string> {
  const { status, stdout, stderr } = await runTimed(daemon, ...args);
  assert.equal(status, 0, `weft ${args.join(" ")}: ${stderr}`);
  return stdout.trim();
}
