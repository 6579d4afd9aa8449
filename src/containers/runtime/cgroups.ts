import { accessSync, constants, existsSync, readdirSync, readFileSync } from "node:fs";
import { basename, join } from "node:path";
import type { RuntimeBinaries } from "./binaries.ts";

const cgroupDir = "/sys/fs/cgroup";

/** Diagnoses cgroup problems that would stop the OCI runtime from starting containers, if any. */
export function cgroupProblem({ runtime }: RuntimeBinaries) {
  const isUnified = existsSync(join(cgroupDir, "cgroup.controllers"));
  const hierarchies = isUnified ? [cgroupDir] : hierarchiesIn(cgroupDir);
  if (hierarchies.length === 0) return { kind: "not-mounted" } as const;
  const readOnly = hierarchies.find((dir) => !isWritable(dir));
  if (readOnly !== undefined) return { kind: "read-only", path: readOnly } as const;
  if (basename(runtime) !== "crun" || isUnified) return undefined;
  return { kind: "crun-v1" } as const;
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
