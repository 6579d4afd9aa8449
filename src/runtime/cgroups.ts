import { accessSync, constants, existsSync, readdirSync, readFileSync } from "node:fs";
import { basename, join } from "node:path";
import type { Programs } from "./programs.ts";

const cgroupFolder = "/sys/fs/cgroup";
const advice =
  "mount the cgroups with `mount -t cgroup2 cgroup2 /sys/fs/cgroup`, or run weft where they are writable";

/** Diagnoses cgroup problems that would stop the OCI runtime from starting containers, if any. */
export function cgroupProblem({
  runtime,
}: Programs): { readonly Found: string; readonly Advice: string } | undefined {
  const isUnified = existsSync(join(cgroupFolder, "cgroup.controllers"));
  const hierarchies = isUnified ? [cgroupFolder] : hierarchiesIn(cgroupFolder);
  if (hierarchies.length === 0) return { Found: "not mounted", Advice: advice };
  const closed = hierarchies.find((folder) => !isWritable(folder));
  if (closed !== undefined) return { Found: `${closed} is not writable`, Advice: advice };
  if (basename(runtime) !== "crun" || isUnified) return undefined;
  return {
    Found: "version 1, which some releases of crun do not support",
    Advice: "install runc, which weft prefers to crun",
  };
}

/** Returns the cgroup v1 hierarchies mounted in `folder`. */
function hierarchiesIn(folder: string): readonly string[] {
  const mounts = readFileSync("/proc/self/mountinfo", "utf8");
  const names = existsSync(folder) ? readdirSync(folder) : [];
  return names.map((name) => join(folder, name)).filter((path) => mounts.includes(` ${path} `));
}

function isWritable(path: string): boolean {
  try {
    accessSync(path, constants.W_OK); // also fails for root on a read-only mount
    return true;
  } catch {
    return false;
  }
}
