import {
  findBinary,
  ociRuntime,
  type Program,
  programError,
  programs,
  requireProgram,
} from "../../core/index.ts";

/** Paths of the binaries needed to run containers. */
export interface RuntimeBinaries {
  /** The OCI runtime, which sets up a container's namespaces, mounts and limits and starts it. */
  readonly runtime: string;
  /** conmon, which manages a container's log and terminal and records its exit code. */
  readonly monitor: string;
}

/** Throws RUNTIME_MISSING unless the OCI runtime and conmon are recent enough to create containers. */
export async function checkVersions(): Promise<void> {
  await Promise.all([ociRuntime(), programs.conmon].map(requireProgram));
}

/** Locates the OCI runtime and conmon. Any version can manage existing containers. Throws RUNTIME_MISSING. */
export function findBinaries(): RuntimeBinaries {
  return { runtime: findRuntime(), monitor: pathOf(programs.conmon) };
}

/** Returns the path of the named OCI runtime, or else of the one for new containers. Throws RUNTIME_MISSING. */
export function findRuntime(name?: string): string {
  return pathOf(name === "runc" || name === "crun" ? programs[name] : ociRuntime());
}

function pathOf(program: Program): string {
  const path = findBinary(program.binary);
  if (path === undefined) throw programError(program, { state: "missing" });
  return path;
}
