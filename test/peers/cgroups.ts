import { existsSync, readdirSync, readFileSync, rmdirSync } from "node:fs";
import { join } from "node:path";
import { until } from "../e2e/until.ts";

/** Finds the top-level cgroups named `name` in all v1 and v2 hierarchies. */
export function cgroupsCalled(name: string): readonly string[] {
  return readFileSync("/proc/self/mounts", "utf8")
    .split("\n")
    .map((line) => line.split(" "))
    .filter(([, , type]) => type === "cgroup" || type === "cgroup2")
    .map(([, point = ""]) => join(point, name))
    .filter((folder) => existsSync(folder));
}

/** Removes a cgroup and its descendants. Throws EBUSY if any still contains a process. */
export function removeCgroup(folder: string): void {
  for (const entry of readdirSync(folder, { withFileTypes: true }))
    if (entry.isDirectory()) removeCgroup(join(folder, entry.name));
  rmdirSync(folder);
}

/**
 * Removes the cgroups named `name` once they are empty. A dead process can linger in its cgroup briefly after
 * its parent is notified.
 */
export async function removeCgroupsCalled(name: string): Promise<void> {
  await until(`the cgroups named ${name} are removed`, () => {
    try {
      for (const group of cgroupsCalled(name)) removeCgroup(group);
      return true;
    } catch {
      return false; // not empty yet
    }
  });
}
