import { spawnSync } from "node:child_process";
import { readdirSync, rmSync } from "node:fs";
import path from "node:path";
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

/** The metapackage that depends on the latest kernel in this Debian release. */
const metaPackage = "linux-image-amd64";

/**
 * Returns the cached guest kernel, downloading Debian's latest with apt-get on a cache miss. To upgrade,
 * delete its cache directory. Throws if no kernel can be obtained.
 */
export function debianKernel(log: (line: string) => void): DebianKernel {
  if (process.arch !== "x64") throw new Error(`test VMs require amd64, but this machine is ${process.arch}`);
  const dir = cachedDir(path.join(cacheDir(), metaPackage), (empty) => fetch(empty, log));
  const [version] = readdirSync(path.join(dir, "lib/modules"));
  if (version === undefined) throw new Error(`${dir} has no kernel modules: remove it to fetch it again`);
  return { version, dir, image: path.join(dir, "boot", `vmlinuz-${version}`) };
}

function fetch(dir: string, log: (line: string) => void): void {
  try {
    download(dir, log);
  } catch {
    // The package lists may be missing or stale.
    run(dir, "apt-get", "update", "-q");
    download(dir, log);
  }
  const [file] = readdirSync(dir);
  if (file === undefined) throw new Error(`apt-get download ${metaPackage} produced no file`);
  run(dir, "dpkg-deb", "--extract", file, dir);
  rmSync(path.join(dir, file));
  const [version = ""] = readdirSync(path.join(dir, "lib/modules"));
  run(dir, "depmod", "-b", dir, version);
}

function download(dir: string, log: (line: string) => void): void {
  const described = run(dir, "apt-cache", "show", "--no-all-versions", metaPackage);
  const [, name] = /^Depends:.*?\b(linux-image-[^\s,]+)/m.exec(described) ?? [];
  if (name === undefined) throw new Error(`apt-cache found no kernel dependency for ${metaPackage}`);
  log(`downloading Debian's ${name} for test VMs`);
  // Download as root, because the _apt user cannot write to root's cache directory.
  run(dir, "apt-get", "-q", "-o", "APT::Sandbox::User=root", "download", name);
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
