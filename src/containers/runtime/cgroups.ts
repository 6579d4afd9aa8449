import { accessSync, constants, existsSync, readFileSync, writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import { listDir, tryRead } from "../../core/index.ts";
import { deviceFilter, listMounts, runsInUserNamespace, sys } from "../../linux/kernel/index.ts";
import type { RuntimeBinaries } from "./binaries.ts";
import type { FoundDevice } from "./devices.ts";
import { isKernelAtLeast } from "./seccomp.ts";

const cgroupDir = "/sys/fs/cgroup";
export const isUnified = (dir = cgroupDir) => existsSync(join(dir, "cgroup.controllers"));

/** Before Linux 5.11, the device filter for crun counts against RLIMIT_MEMLOCK and may fail to load. */
export const hostSuitsCrun = () => isUnified() && isKernelAtLeast("5.11");

/** Revokes the access to the host's console (5:1) that crun always adds, except what `devices` grant. */
export function denyConsole(cgroup: string, devices: readonly FoundDevice[], dir = cgroupDir): void {
  const grants = devices.filter(({ type, major, minor }) => type === "c" && major === 5 && minor === 1);
  const denied = ["r", "w"].filter((mode) => !grants.some(({ access }) => access.includes(mode)));
  // If weft runs in a user namespace, it can't filter devices, but nothing can create device files either.
  if (denied.length === 0 || runsInUserNamespace()) return;
  if (isUnified(dir)) sys.attachDeviceFilter(join(dir, cgroup), deviceFilter(5, 1, denied));
  else writeFileSync(join(dir, "devices", cgroup, "devices.deny"), `c 5:1 ${denied.join("")}`);
}

/** Diagnoses cgroup problems that would stop the OCI runtime from starting containers, if any. */
export function cgroupProblem({ runtime }: RuntimeBinaries) {
  const hierarchies = isUnified() ? [cgroupDir] : hierarchiesIn(cgroupDir);
  if (hierarchies.length === 0) return { kind: "not-mounted" } as const;
  const readOnly = hierarchies.find((dir) => !isWritable(dir));
  if (readOnly !== undefined) return { kind: "read-only", path: readOnly } as const;
  if (basename(runtime) !== "crun" || isUnified()) return undefined;
  return { kind: "crun-v1" } as const;
}

/** Each resource limit with its controller, and a file that shows that cgroup v1 supports it. */
const limitControllers = [
  { limit: "Memory", name: "memory", controller: "memory", v1File: "memory.limit_in_bytes" },
  { limit: "NanoCpus", name: "CPU", controller: "cpu", v1File: "cpu.cfs_quota_us" },
  { limit: "PidsLimit", name: "process", controller: "pids", v1File: "cgroup.procs" },
  { limit: "MemorySwap", name: "swap", controller: "memory", v1File: "memory.memsw.limit_in_bytes" },
  { limit: "CpuQuota", name: "CPU quota", controller: "cpu", v1File: "cpu.cfs_quota_us" },
  { limit: "CpuShares", name: "CPU shares", controller: "cpu", v1File: "cpu.shares" },
  { limit: "CpusetCpus", name: "cpuset", controller: "cpuset", v1File: "cpuset.cpus" },
] as const;
type LimitKind = (typeof limitControllers)[number];

/** The limits that every host should be able to enforce. */
const basicLimits = ["Memory", "NanoCpus", "PidsLimit"] as const;

/** Lists the limits that a container asks for, given its settings as the API names them. */
export function requestedLimits(
  settings: { readonly [Limit in LimitKind["limit"]]?: number | string | undefined },
): readonly LimitKind[] {
  return limitControllers.filter(({ limit }) => ![undefined, 0, -1].some((none) => none === settings[limit]));
}

/** Lists the limits that this host can't enforce. */
export function unenforcedLimits(dir = cgroupDir): readonly LimitKind[] {
  const list = join(dir, "cgroup.controllers");
  const unified = existsSync(list) ? readFileSync(list, "utf8").split(/\s/) : [];
  return limitControllers.filter(
    ({ controller, v1File }) => !unified.includes(controller) && !existsSync(join(dir, controller, v1File)),
  );
}

/** Lists the controllers that memory, CPU and process limits need and this host lacks. */
export function missingControllers(dir = cgroupDir): readonly string[] {
  return unenforcedLimits(dir)
    .filter(({ limit }) => basicLimits.some((basic) => basic === limit))
    .map(({ controller }) => controller);
}

/**
 * Drops the memory, CPU and process limits that this host can't enforce, and returns the controllers that it lacks for
 * them. The managers refuse such a service, so a task gets here only if its node wasn't asked.
 */
export function supportedLimits(
  { Memory, NanoCpus, PidsLimit }: Readonly<Record<(typeof basicLimits)[number], number>>,
  dir = cgroupDir,
) {
  const limits = { Memory, NanoCpus, PidsLimit };
  const missing: string[] = [];
  for (const limit of basicLimits.filter((one) => limits[one] > 0)) {
    const controller = unenforcedLimits(dir).find((one) => one.limit === limit)?.controller;
    if (controller === undefined) continue;
    limits[limit] = 0;
    missing.push(controller);
  }
  return { limits, missing };
}

/** Returns the cgroup v1 hierarchies mounted in `dir`. */
function hierarchiesIn(dir: string): readonly string[] {
  const points = listMounts().map(({ point }) => point);
  const paths = listDir(dir).map((name) => join(dir, name));
  return paths.filter((path) => points.includes(path));
}

function isWritable(path: string): boolean {
  try {
    accessSync(path, constants.W_OK); // also fails for root on a read-only mount
    return true;
  } catch {
    return false;
  }
}

/** Returns the text of a cgroup file, or undefined if it doesn't exist. `controller` is empty for cgroup v2. */
export type CgroupReader = (controller: string, file: string) => string | undefined;

export function cgroupReader(pid: number | undefined): CgroupReader {
  const groups =
    pid === undefined
      ? []
      : readFileSync(`/proc/${pid}/cgroup`, "utf8")
          .trim()
          .split("\n")
          .map((line) => /^\d+:([^:]*):(.*)$/.exec(line) ?? []);
  return (controller, file) => {
    const [, names = "", path] = groups.find(([, list = ""]) => list.split(",").includes(controller)) ?? [];
    return path && tryRead(() => readFileSync(`${cgroupDir}/${names}${path}/${file}`, "utf8"));
  };
}

/** Counts how often a process's cgroup has refused a fork or killed a process for its limits. 0 once it has exited. */
export function limitHitsOf(pid: number): number {
  const read = tryRead(() => cgroupReader(pid)) ?? (() => undefined);
  const forks = read("pids", "pids.events") ?? read("", "pids.events");
  const kills = read("memory", "memory.oom_control") ?? read("", "memory.events");
  return Number(forks?.match(/^max (\d+)$/m)?.[1] ?? 0) + Number(kills?.match(/^oom_kill (\d+)$/m)?.[1] ?? 0);
}
