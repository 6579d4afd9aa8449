import { execFileSync } from "node:child_process";
import path from "node:path";
import { debianDir } from "./debian-suite.ts";
import { findProgram } from "./programs.ts";

/** The Docker Engine, CLI and containerd shipped by one Debian release. */
export interface DockerRelease {
  /** The name of the Debian release. */
  readonly suite: string;
  /** Returns the binary directories in PATH order. Downloads the packages on first use. */
  dirs(): readonly string[];
}

/** Unpacks Docker from a Debian release. Uses Debian 12's runc, as later versions need a newer libc. */
function unpacked(suite: string): DockerRelease {
  return {
    suite,
    dirs() {
      const root = debianDir(suite, "docker.io", "docker-cli", "containerd");
      return ["usr/sbin", "usr/bin"].map((dir) => path.join(root, dir));
    },
  };
}

/** Docker 20.10, installed by the test setup. */
export const oldestDocker: DockerRelease = {
  suite: "bookworm",
  dirs: () => ["../sbin", "../bin"].map((dir) => path.join(path.dirname(findProgram("dockerd")), dir)),
};

/** Docker 26, from Debian 13 (trixie). */
export const trixieDocker = unpacked("trixie");

/** Tracks Debian testing, so the Docker version changes over time. */
export const newestDocker = unpacked("forky");

/** The Docker releases that weft is tested against, oldest first. */
export const dockerReleases: readonly DockerRelease[] = [oldestDocker, trixieDocker, newestDocker];

/** Returns PATH with the release's binary directories prepended. */
function pathWith(release: DockerRelease): string {
  return [...release.dirs(), process.env.PATH].join(path.delimiter);
}

export function newestDockerClient(): string {
  return path.join(newestDocker.dirs().at(-1) ?? "", "docker");
}

/** Returns the version of the release's Engine, such as `28.5.2`. */
export function versionOf(release: DockerRelease): string {
  const env = { PATH: pathWith(release) };
  return /\d+\.\d+\.\d+/.exec(execFileSync("dockerd", ["--version"], { env, encoding: "utf8" }))?.[0] ?? "";
}
