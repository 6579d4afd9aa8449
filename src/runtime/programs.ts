import { accessSync, constants } from "node:fs";
import { delimiter, join } from "node:path";
import { WeftError } from "../core/index.ts";

/** Paths of the binaries needed to run containers. */
export interface RuntimeBinaries {
  /** The OCI runtime, which sets up a container's namespaces, mounts and limits and starts it. */
  readonly runtime: string;
  /** conmon, which manages a container's log and terminal and records its exit code. */
  readonly monitor: string;
}

/** Prefer runc, because Debian 12's crun does not support hybrid cgroup v1/v2 hosts. */
const runtimes = ["runc", "crun"] as const;

/** Standard install locations on Debian, Fedora and other distributions. Searched after PATH. */
const fallbackDirs = ["/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/usr/libexec/podman"];

/** Locates the OCI runtime and conmon. Throws RUNTIME_MISSING, listing the packages to install. */
export function findBinaries(): RuntimeBinaries {
  const runtime = installedRuntime();
  const monitor = findBinary("conmon");
  if (runtime !== undefined && monitor !== undefined) return { runtime, monitor };
  const missing = [runtime === undefined && "runc", monitor === undefined && "conmon"].filter(Boolean);
  throw new WeftError(
    "RUNTIME_MISSING",
    `cannot run commands without ${missing.join(" and ")}: install them, on Debian by \`apt-get install ${missing.join(" ")}\``,
  );
}

/** Returns the path of the OCI runtime. Throws RUNTIME_MISSING. */
export function findRuntime(): string {
  return installedRuntime() ?? findBinaries().runtime;
}

function installedRuntime(): string | undefined {
  return runtimes.map(findBinary).find((path) => path !== undefined);
}

/** Returns the path of a binary, or undefined if it is not installed. */
export function findBinary(name: string): string | undefined {
  const dirs = [...(process.env.PATH ?? "").split(delimiter).filter((one) => one !== ""), ...fallbackDirs];
  return findExecutable(name, dirs);
}

/** Searches `dirs` in order for an executable. Returns undefined if there is none. */
export function findExecutable(name: string, dirs: readonly string[]): string | undefined {
  return dirs
    .map((dir) => join(dir, name))
    .find((path) => {
      try {
        accessSync(path, constants.X_OK);
        return true;
      } catch {
        return false; // missing, or not executable
      }
    });
}
