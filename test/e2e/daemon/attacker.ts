import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { copyFileSync, existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import type { Ended } from "../../cli/weft-program.ts";
import { findProgram } from "../../peers/programs.ts";
import { makeBusyboxRoot } from "../../runtime/busybox-root.ts";
import { until } from "../until.ts";
import type { TestDaemon } from "./test-daemon.ts";

/** A hostile user who is root in sandboxes with the default capabilities and controls their root folder. */
export interface Attacker {
  /** The folder that is `/` in the sandboxes. It contains busybox and perl. */
  readonly rootfs: string;
  /** Options of `weft run` for such a sandbox. The sandbox sees {@link shared} as /shared. */
  readonly options: readonly string[];
  /** The folder through which the attacker and the test exchange notes. */
  readonly shared: string;
  /** A file on the host that no sandbox may read. */
  readonly secretFile: string;
}

/** The content of this file. */
const secret = "the host's secret";

/** Creates the attacker's folders and the secret file. */
export function makeAttacker({ folder }: TestDaemon): Attacker {
  const rootfs = makeBusyboxRoot(folder);
  addPerl(rootfs);
  const shared = join(folder, "shared");
  mkdirSync(shared);
  const secretFile = join(folder, "secret");
  writeFileSync(secretFile, secret);
  return { rootfs, shared, secretFile, options: ["--rootfs", rootfs, "-v", `${shared}:/shared`] };
}

/** Perl can make any system call without further modules. */
function addPerl(rootfs: string): void {
  const perl = findProgram("perl");
  copyFileSync(perl, join(rootfs, "bin/perl"));
  addLibraries(rootfs, perl);
}

/** Copies the libraries of a host's program to a root folder. */
export function addLibraries(rootfs: string, program: string): void {
  const { stdout } = spawnSync("ldd", [program], { encoding: "utf8" });
  for (const library of stdout.match(/\/\S+/g) ?? []) {
    mkdirSync(join(rootfs, dirname(library)), { recursive: true });
    copyFileSync(library, join(rootfs, library));
  }
}

/** Waits for a note from the attacker and returns its text. */
export async function noteOf({ shared }: Attacker, name: string): Promise<string> {
  const file = join(shared, name);
  await until(`the attacker wrote ${name}`, () => existsSync(file) && readFileSync(file).length > 0);
  return readFileSync(file, "utf8").trim();
}

/**
 * A time limit in ms. It is much longer than any command takes, and shorter than the 45 seconds for which a file lease
 * can block others.
 */
const patienceMs = 25_000;

/** Runs the command line. Fails if it does not end in time. */
export async function inTime(daemon: TestDaemon, ...args: readonly string[]): Promise<Ended> {
  const weft = daemon.open(...args);
  const timer = setTimeout(() => weft.child.kill("SIGKILL"), patienceMs);
  try {
    const ended = await weft.end();
    assert.notEqual(ended.status, null, `weft ${args.join(" ")} did not end in time`);
    return ended;
  } finally {
    clearTimeout(timer);
  }
}

/** Like {@link inTime}, but also fails if the command fails. */
export async function okInTime(daemon: TestDaemon, ...args: readonly string[]): Promise<string> {
  const { status, stdout, stderr } = await inTime(daemon, ...args);
  assert.equal(status, 0, `weft ${args.join(" ")}: ${stderr}`);
  return stdout.trim();
}
