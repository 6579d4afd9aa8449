import { execFileSync } from "node:child_process";
import path from "node:path";
import { debianFolder } from "./debian-suite.ts";
import { findProgram } from "./programs.ts";

/** A Docker Engine with its client and containerd, as a Debian release has them. */
export interface DockerRelease {
  /** The name of the Debian release. */
  readonly suite: string;
  /** Returns the folders with the programs, in the order of a PATH. Fetches them at the first call. */
  folders(): readonly string[];
}

/** The runc of these releases needs a newer C library than Debian 12 has. Debian 12's runc works with them. */
function unpacked(suite: string): DockerRelease {
  return {
    suite,
    folders() {
      const root = debianFolder(suite, "docker.io", "docker-cli", "containerd");
      return ["usr/sbin", "usr/bin"].map((folder) => path.join(root, folder));
    },
  };
}

/** Docker 20.10, which the tests' set-up installs. */
export const oldestDocker: DockerRelease = {
  suite: "bookworm",
  folders: () =>
    ["../sbin", "../bin"].map((folder) => path.join(path.dirname(findProgram("dockerd")), folder)),
};

/** Docker 26. */
export const trixieDocker = unpacked("trixie");

/** Debian's testing release moves on, so its version of Docker does too. */
export const newestDocker = unpacked("forky");

/** The Engines that weft is tested with, the oldest first. */
export const dockerReleases: readonly DockerRelease[] = [oldestDocker, trixieDocker, newestDocker];

/** Returns a PATH in which the release's programs come first. */
function pathWith(release: DockerRelease): string {
  return [...release.folders(), process.env.PATH].join(path.delimiter);
}

/** Returns the path of the newest release's `docker`. */
export function newestDockerClient(): string {
  return path.join(newestDocker.folders().at(-1) ?? "", "docker");
}

/** Returns the version of the release's Engine, such as `28.5.2`. */
export function versionOf(release: DockerRelease): string {
  const env = { PATH: pathWith(release) };
  return /\d+\.\d+\.\d+/.exec(execFileSync("dockerd", ["--version"], { env, encoding: "utf8" }))?.[0] ?? "";
}
