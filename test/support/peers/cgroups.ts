import { existsSync, readdirSync, readFileSync, rmdirSync } from "node:fs";
import { join } from "node:path";
import { until } from "../../e2e/until.ts";

/** Finds the top-level cgroups named `name` in all v1 and v2 hierarchies. */
export function findCgroups(name: string): readonly string[] {
  return readFileSync("/proc/self/mounts", "utf8")
    .split("\n")
    .map((line) => line.split(" "))
    .filter(([, , type]) => type === "cgroup" || type === "cgroup2")
    .map(([, point = ""]) => join(point, name))
    .filter((dir) => existsSync(dir));
}

/** Removes a cgroup and its descendants. Throws EBUSY if any still contains a process. */
export function removeCgroup(dir: string): void {
  for (const entry of readdirSync(dir, { withFileTypes: true }))
    if (entry.isDirectory()) removeCgroup(join(dir, entry.name));
  rmdirSync(dir);
}

/**
 * Removes the cgroups named `name` once they are empty. A dead process can linger in its cgroup briefly after
 * its parent is notified.
 */
export async function removeCgroupsNamed(name: string): Promise<void> {
  await until(`the cgroups named ${name} are removed`, () => {
    try {
      for (const group of findCgroups(name)) removeCgroup(group);
      return true;
    } catch {
      return false; // not empty yet
    }
  });
}
