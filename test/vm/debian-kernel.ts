import { spawnSync } from "node:child_process";
import { readdirSync, rmSync } from "node:fs";
import path from "node:path";
import { findProgram } from "../peers/programs.ts";
import { cacheFolder, keptFolder } from "./kept-folder.ts";

/** A Debian kernel package, extracted for booting guests and never installed on the host. */
export interface DebianKernel {
  /** The kernel release, such as `6.1.0-56-amd64`. */
  readonly version: string;
  /** The directory containing the extracted package. */
  readonly folder: string;
  /** Path to the bootable vmlinuz image. */
  readonly image: string;
}

/** The metapackage that depends on the latest kernel in this Debian release. */
const metaPackage = "linux-image-amd64";

/**
 * Returns the cached guest kernel, downloading Debian's latest with apt-get on a cache miss. To upgrade,
 * delete its cache directory. Throws if no kernel can be obtained.
 */
export function debianKernel(say: (line: string) => void): DebianKernel {
  if (process.arch !== "x64")
    throw new Error(`guests are made of Debian's kernel for amd64, and this machine is ${process.arch}`);
  const folder = keptFolder(path.join(cacheFolder(), metaPackage), (empty) => fetch(empty, say));
  const [version] = readdirSync(path.join(folder, "lib/modules"));
  if (version === undefined) throw new Error(`${folder} has no kernel modules: remove it to fetch it again`);
  return { version, folder, image: path.join(folder, "boot", `vmlinuz-${version}`) };
}

function fetch(folder: string, say: (line: string) => void): void {
  try {
    download(folder, say);
  } catch {
    // The package lists may be missing or stale.
    run(folder, "apt-get", "update", "-q");
    download(folder, say);
  }
  const [file] = readdirSync(folder);
  if (file === undefined) throw new Error(`apt-get download ${metaPackage} gave no file`);
  run(folder, "dpkg-deb", "--extract", file, folder);
  rmSync(path.join(folder, file));
  const [version = ""] = readdirSync(path.join(folder, "lib/modules"));
  run(folder, "depmod", "-b", folder, version);
}

function download(folder: string, say: (line: string) => void): void {
  const described = run(folder, "apt-cache", "show", "--no-all-versions", metaPackage);
  const [, name] = /^Depends:.*?\b(linux-image-[^\s,]+)/m.exec(described) ?? [];
  if (name === undefined) throw new Error(`apt-cache knows no kernel that ${metaPackage} depends on`);
  say(`fetching Debian's ${name} for guests`);
  // Download as root, because the _apt user cannot write to root's cache directory.
  run(folder, "apt-get", "-q", "-o", "APT::Sandbox::User=root", "download", name);
}

/** Returns the files of the named kernel modules and their dependencies, in load order. */
export function moduleFiles({ folder, version }: DebianKernel, names: readonly string[]): readonly string[] {
  const lines = names.flatMap((name) =>
    run(folder, "modprobe", "-d", folder, "-S", version, "--show-depends", name).split("\n"),
  );
  const files = lines.flatMap((line) => /^insmod (.*\.ko\S*)/.exec(line)?.[1] ?? []);
  return [...new Set(files)];
}

function run(folder: string, name: string, ...args: readonly string[]): string {
  const { status, stdout, stderr, error } = spawnSync(findProgram(name), args, {
    cwd: folder,
    encoding: "utf8",
  });
  if (status === 0) return stdout;
  throw new Error(`${[name, ...args].join(" ")}: ${error?.message ?? stderr.trim()}`);
}
