import { resolve } from "node:path";
import {
  findBinary,
  inspectProgram,
  ociRuntime,
  type Program,
  programError,
  programs,
  requireProgram,
} from "../../core/index.ts";
import type { ContainerInit } from "./container-init.ts";

/** Paths of the binaries needed to run containers. */
export interface RuntimeBinaries {
  /** The OCI runtime, which sets up a container's namespaces, mounts and limits and starts it. */
  readonly runtime: string;
  /** conmon, which manages a container's log and terminal and records its exit code. */
  readonly monitor: string;
}

type RuntimeNeeds = Pick<ContainerInit, "seccomp" | "privileged" | "mounts">;

/** Whether crun, which is faster, can stand in for runc. See "OCI runtimes" in docs/reference/platforms.md. */
export function suitsCrun({ seccomp = "unconfined", privileged, mounts = [] }: RuntimeNeeds): boolean {
  const hasHostDev = privileged === true || mounts.some(({ target }) => resolve("/", target) === "/dev");
  return seccomp === "unconfined" && !hasHostDev;
}

/** Chooses the binaries for a new container. Throws RUNTIME_MISSING unless they are recent enough. */
export async function chooseBinaries(init: RuntimeNeeds, hostSuitsCrun: boolean): Promise<RuntimeBinaries> {
  const useCrun = hostSuitsCrun && suitsCrun(init) && (await inspectProgram(programs.crun)).state === "ok";
  const runtime = await requireProgram(useCrun ? programs.crun : ociRuntime());
  return { runtime, monitor: await requireProgram(programs.conmon) };
}

/** Locates the default OCI runtime and conmon, whatever their versions. Throws RUNTIME_MISSING. */
export function findBinaries(): RuntimeBinaries {
  return { runtime: findRuntime(), monitor: pathOf(programs.conmon) };
}

/** Returns the path of the named OCI runtime, or else of the default one. Throws RUNTIME_MISSING. */
export function findRuntime(name?: string): string {
  return pathOf(name === "runc" || name === "crun" ? programs[name] : ociRuntime());
}

function pathOf(program: Program): string {
  const path = findBinary(program.binary);
  if (path === undefined) throw programError(program, { state: "missing" });
  return path;
}
