import { accessSync, constants, existsSync, readdirSync, readFileSync } from "node:fs";
import { basename, join } from "node:path";
import type { RuntimeBinaries } from "./binaries.ts";

const cgroupDir = "/sys/fs/cgroup";
const advice =
  "mount cgroups with `mount -t cgroup2 cgroup2 /sys/fs/cgroup`, or run weft in an environment with writable cgroups";

/** Diagnoses cgroup problems that would stop the OCI runtime from starting containers, if any. */
export function cgroupProblem({
  runtime,
}: RuntimeBinaries): { readonly Found: string; readonly Advice: string } | undefined {
  const isUnified = existsSync(join(cgroupDir, "cgroup.controllers"));
  const hierarchies = isUnified ? [cgroupDir] : hierarchiesIn(cgroupDir);
  if (hierarchies.length === 0) return { Found: "not mounted", Advice: advice };
  const readOnly = hierarchies.find((dir) => !isWritable(dir));
  if (readOnly !== undefined) return { Found: `${readOnly} is not writable`, Advice: advice };
  if (basename(runtime) !== "crun" || isUnified) return undefined;
  return {
    Found: "version 1, which some releases of crun do not support",
    Advice: "install runc, which weft prefers to crun",
  };
}

/** Returns the cgroup v1 hierarchies mounted in `dir`. */
function hierarchiesIn(dir: string): readonly string[] {
  const mounts = readFileSync("/proc/self/mountinfo", "utf8");
  const names = existsSync(dir) ? readdirSync(dir) : [];
  return names.map((name) => join(dir, name)).filter((path) => mounts.includes(` ${path} `));
}

function isWritable(path: string): boolean {
  try {
    accessSync(path, constants.W_OK); // also fails for root on a read-only mount
    return true;
  } catch {
    return false;
  }
}
