import { spawnSync } from "node:child_process";
import { mkdirSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import path from "node:path";
import { cacheDir, cachedDir } from "../vm/cached-dir.ts";
import { findProgram } from "./programs.ts";

const keyring = "/usr/share/keyrings/debian-archive-keyring.gpg";

/**
 * Unpacks packages from another Debian release, such as `trixie`, without their dependencies, and returns the
 * directory. The directory is cached; delete it to pick up newer versions. Throws if the download fails.
 */
export function debianDir(suite: string, ...packages: readonly string[]): string {
  return cachedDir(path.join(cacheDir(), [suite, ...packages].join("+")), (empty) => {
    const { work, options } = aptFor(suite, empty);
    run(work, "apt-get", ...options, "download", "-q", ...packages);
    for (const file of readdirSync(work).filter((name) => name.endsWith(".deb")))
      run(work, "dpkg-deb", "--extract", file, empty);
    rmSync(work, { recursive: true });
  });
}

/** Dependencies that are skipped unless requested explicitly. They add hundreds of megabytes. */
const skipped = /^(libllvm|libz3|perl|libperl|locales|libc-l10n|dpkg|debconf|iproute2|ucf)/;

/**
 * Downloads Debian 12 packages and their dependencies, and returns a cached directory with one tarball per
 * package. Runs no maintainer scripts. Throws if the download fails.
 */
export function debianArchives(...packages: readonly string[]): string {
  return cachedDir(path.join(cacheDir(), ["archives", ...packages].join("+")), (empty) => {
    const { work, options } = aptFor("bookworm", empty);
    run(work, "apt-get", ...options, "download", "-q", ...withDependencies(work, options, packages));
    for (const file of readdirSync(work).filter((name) => name.endsWith(".deb")))
      run(
        work,
        "sh",
        "-c",
        'dpkg-deb --fsys-tarfile "$0" > "$1"',
        file,
        path.join(empty, file.replace(/_.*/, "")),
      );
    rmSync(work, { recursive: true });
  });
}

/**
 * Unpacks packages for any architecture and their dependencies into `root`. Runs no maintainer scripts, so
 * it needs no emulator. Throws if the download fails.
 */
export function unpackDebianRoot(
  root: string,
  suite: string,
  architecture: string,
  packages: readonly string[],
): void {
  const { work, options } = aptFor(suite, root, architecture);
  run(work, "apt-get", ...options, "download", "-q", ...withDependencies(work, options, packages));
  for (const file of readdirSync(work).filter((name) => name.endsWith(".deb")))
    run(work, "dpkg-deb", "--extract", file, root);
  rmSync(work, { recursive: true });
}

function withDependencies(
  work: string,
  options: readonly string[],
  packages: readonly string[],
): readonly string[] {
  const plan = run(
    work,
    "apt-get",
    ...options,
    "install",
    "--simulate",
    "--no-install-recommends",
    ...packages,
  );
  return Array.from(plan.matchAll(/^Inst (\S+)/gm), ([, name = ""]) => name).filter(
    (name) => packages.includes(name) || !skipped.test(name),
  );
}

/** Sets up a private apt state for a release under `parent`, with no packages marked as installed. */
export function aptFor(suite: string, parent: string, architecture?: string) {
  const work = path.join(parent, "apt");
  for (const dir of ["lists/partial", "no-parts"]) mkdirSync(path.join(work, dir), { recursive: true });
  writeFileSync(path.join(work, "status"), "");
  writeFileSync(path.join(work, "sources.list"), `deb [signed-by=${keyring}] ${mirror()} ${suite} main\n`);
  const options = Object.entries({
    "Dir::Etc::SourceList": `${work}/sources.list`,
    "Dir::Etc::SourceParts": `${work}/no-parts`,
    "Dir::State::Lists": `${work}/lists`,
    "Dir::State::Status": `${work}/status`,
    "Dir::Cache": work,
    "APT::Sandbox::User": "root", // the _apt user can't write to root's cache
    ...(architecture && { "APT::Architecture": architecture, "APT::Architectures": architecture }),
  }).flatMap(([name, value]) => ["-o", `${name}=${value}`]);
  run(work, "apt-get", ...options, "update", "-q");
  return { work, options };
}

/** Returns the URL of this machine's Debian mirror. */
export function mirror(): string {
  const sources = run("/", "apt-get", "indextargets", "--no-release-info", "--format", "$(REPO_URI)");
  const found = sources.split("\n").find((address) => /\/debian\/?$/.test(address));
  if (found === undefined) throw new Error("no Debian archive found in the apt sources");
  return found;
}

function run(dir: string, name: string, ...args: readonly string[]): string {
  const { status, stdout, stderr, error } = spawnSync(findProgram(name), args, {
    cwd: dir,
    encoding: "utf8",
  });
  if (status === 0) return stdout;
  throw new Error(`${[name, ...args].join(" ")}: ${error?.message ?? stderr.trim()}`);
}
