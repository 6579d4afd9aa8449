import { accessSync, constants } from "node:fs";
import { delimiter, join } from "node:path";
import { WeftError } from "../core/index.ts";

/** Paths of the programs that run containers. */
export interface Programs {
  /** An OCI runtime. It creates a container's namespaces and mounts, sets its limits, and starts its command. */
  readonly runtime: string;
  /** conmon. It keeps a container's log, its terminal and its exit status. */
  readonly monitor: string;
}

/** runc first, because Debian 12's crun refuses hosts that mount cgroups of both versions. */
const runtimes = ["runc", "crun"] as const;

/** Folders where Debian, Fedora and others install these programs. They are searched after PATH. */
const usualFolders = ["/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/usr/libexec/podman"];

/** Finds the programs that run containers. Throws RUNTIME_MISSING with the names of the missing packages. */
export function findPrograms(): Programs {
  const runtime = installedRuntime();
  const monitor = findProgram("conmon");
  if (runtime !== undefined && monitor !== undefined) return { runtime, monitor };
  const missing = [runtime === undefined && "runc", monitor === undefined && "conmon"].filter(Boolean);
  throw new WeftError(
    "RUNTIME_MISSING",
    `cannot run commands without ${missing.join(" and ")}: install them, on Debian by \`apt-get install ${missing.join(" ")}\``,
  );
}

/** Returns the path of the OCI runtime. Throws RUNTIME_MISSING. */
export function findRuntime(): string {
  return installedRuntime() ?? findPrograms().runtime;
}

function installedRuntime(): string | undefined {
  return runtimes.map(findProgram).find((path) => path !== undefined);
}

/** Returns the path of a program, or undefined when it is not installed. */
export function findProgram(name: string): string | undefined {
  const folders = [...(process.env.PATH ?? "").split(delimiter).filter((one) => one !== ""), ...usualFolders];
  return findExecutable(name, folders);
}

/** Returns the path of an executable file in the first of `folders` that has it, or undefined. */
export function findExecutable(name: string, folders: readonly string[]): string | undefined {
  return folders
    .map((folder) => join(folder, name))
    .find((path) => {
      try {
        accessSync(path, constants.X_OK);
        return true;
      } catch {
        return false; // missing, or not executable
      }
    });
}
