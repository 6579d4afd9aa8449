import { spawnSync } from "node:child_process";
import path from "node:path";
import { cacheDir, cachedDir } from "../vm/cached-dir.ts";
import { findProgram } from "./programs.ts";

/**
 * Installs conda-forge packages into the cache on first use and returns the install prefix. Used for tools
 * that are missing or outdated in Debian. Throws if micromamba is missing or fails.
 */
export function condaDir(...packages: readonly string[]): string {
  const cached = path.join(cacheDir(), packages.join("+").replaceAll("=", "-"));
  const dir = cachedDir(cached, (empty) => {
    const prefix = ["--prefix", path.join(empty, "env"), "--relocate-prefix", path.join(cached, "env")];
    const args = ["create", "--yes", "--quiet", "--channel", "conda-forge", ...prefix, ...packages];
    const { status, stderr, error } = spawnSync(findProgram("micromamba"), args, { encoding: "utf8" });
    if (status !== 0) throw new Error(`micromamba ${args.join(" ")}: ${error?.message ?? stderr.trim()}`);
  });
  return path.join(dir, "env");
}

/** Returns the install prefix of Podman 5 and netavark. Debian 12 only ships Podman 4. */
export const podman5 = () => condaDir("podman=5.8", "netavark=1.17");

/** Returns the path of Docker Compose 2 or later. Debian 12 only ships the unmaintained v1. */
export const dockerCompose = () => path.join(condaDir("docker-compose"), "bin/docker-compose");
