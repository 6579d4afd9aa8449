import { findBinary, WeftError } from "../../core/index.ts";

/** Paths of the binaries needed to run containers. */
export interface RuntimeBinaries {
  /** The OCI runtime, which sets up a container's namespaces, mounts and limits and starts it. */
  readonly runtime: string;
  /** conmon, which manages a container's log and terminal and records its exit code. */
  readonly monitor: string;
}

/** Prefer runc, because Debian 12's crun does not support hybrid cgroup v1/v2 hosts. */
const runtimes = ["runc", "crun"] as const;

/** Locates the OCI runtime and conmon. Throws RUNTIME_MISSING, listing the packages to install. */
export function findBinaries(): RuntimeBinaries {
  const runtime = installedRuntime();
  const monitor = findBinary("conmon");
  if (runtime !== undefined && monitor !== undefined) return { runtime, monitor };
  const missing = [runtime === undefined && "runc", monitor === undefined && "conmon"].filter(Boolean);
  throw new WeftError(
    "RUNTIME_MISSING",
    `cannot run containers without ${missing.join(" and ")}. Install the missing packages (on Debian: \`apt-get install ${missing.join(" ")}\`)`,
  );
}

/** Returns the path of the OCI runtime. Throws RUNTIME_MISSING. */
export function findRuntime(): string {
  return installedRuntime() ?? findBinaries().runtime;
}

function installedRuntime(): string | undefined {
  return runtimes.map(findBinary).find((path) => path !== undefined);
}
