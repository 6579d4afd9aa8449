import { spawnSync } from "node:child_process";
import { existsSync, readdirSync, rmSync, symlinkSync } from "node:fs";
import path from "node:path";
import { aptFor } from "../peers/debian-suite.ts";
import { findProgram } from "../peers/programs.ts";
import { cacheDir, cachedDir } from "./cached-dir.ts";

/** A Debian kernel package, extracted for booting guests and never installed on the host. */
export interface DebianKernel {
  /** The kernel release, such as `6.1.0-56-amd64`. */
  readonly version: string;
  /** The directory containing the extracted package. */
  readonly dir: string;
  /** Path to the bootable vmlinuz image. */
  readonly image: string;
}

/** The metapackage that depends on the latest kernel of a Debian release. */
const metaPackage = "linux-image-amd64";

/** Debian's suites by release number. Their kernels are Linux 5.10, 6.1 and 6.12. */
const suites = new Map([
  ["11", "bullseye"],
  ["12", "bookworm"],
  ["13", "trixie"],
]);

/**
 * Returns the cached kernel of a Debian release, downloading the latest with apt-get on a cache miss. To
 * upgrade, delete its cache directory. Throws if no kernel can be obtained.
 */
export function debianKernel(log: (line: string) => void, release = "12"): DebianKernel {
  if (process.arch !== "x64") throw new Error(`test VMs require amd64, but this machine is ${process.arch}`);
  const suite = suites.get(release);
  if (suite === undefined)
    throw new Error(`unknown Debian release "${release}": must be one of ${[...suites.keys()].join(", ")}`);
  const dir = cachedDir(path.join(cacheDir(), `${suite}+kernel`), (empty) => {
    log(`downloading Debian ${release}'s kernel for test VMs`);
    fetch(suite, empty);
  });
  const version = versionIn(dir);
  return { version, dir, image: path.join(dir, "boot", `vmlinuz-${version}`) };
}

function fetch(suite: string, dir: string): void {
  const { work, options } = aptFor(suite, dir);
  const described = run(work, "apt-cache", ...options, "show", "--no-all-versions", metaPackage);
  const [, name] = /^Depends:.*?\b(linux-image-[^\s,]+)/m.exec(described) ?? [];
  if (name === undefined) throw new Error(`apt-cache found no kernel dependency for ${metaPackage}`);
  run(work, "apt-get", ...options, "download", "-q", name);
  for (const file of readdirSync(work).filter((one) => one.endsWith(".deb")))
    run(work, "dpkg-deb", "--extract", file, dir);
  rmSync(work, { recursive: true });
  // Debian 13 ships its modules in /usr/lib, but depmod and modprobe look in /lib.
  if (!existsSync(path.join(dir, "lib"))) symlinkSync("usr/lib", path.join(dir, "lib"));
  run(dir, "depmod", "-b", dir, versionIn(dir));
}

function versionIn(dir: string): string {
  const [version] = readdirSync(path.join(dir, "lib/modules"));
  if (version === undefined) throw new Error(`${dir} has no kernel modules: remove it to fetch it again`);
  return version;
}

/** Returns the files of the named kernel modules and their dependencies, in load order. */
export function moduleFiles({ dir, version }: DebianKernel, names: readonly string[]): readonly string[] {
  const lines = names.flatMap((name) =>
    run(dir, "modprobe", "-d", dir, "-S", version, "--show-depends", name).split("\n"),
  );
  const files = lines.flatMap((line) => /^insmod (.*\.ko\S*)/.exec(line)?.[1] ?? []);
  return [...new Set(files)];
}

function run(dir: string, name: string, ...args: readonly string[]): string {
  const { status, stdout, stderr, error } = spawnSync(findProgram(name), args, {
    cwd: dir,
    encoding: "utf8",
  });
  if (status === 0) return stdout;
  throw new Error(`${[name, ...args].join(" ")}: ${error?.message ?? stderr.trim()}`);
}
