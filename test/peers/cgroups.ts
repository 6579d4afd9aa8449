import { existsSync, readdirSync, readFileSync, rmdirSync } from "node:fs";
import { join } from "node:path";
import { until } from "../e2e/until.ts";

/** The control groups called `name` at the top of any hierarchy, version 1 or 2. */
export function cgroupsCalled(name: string): readonly string[] {
  return readFileSync("/proc/self/mounts", "utf8")
    .split("\n")
    .map((line) => line.split(" "))
    .filter(([, , type]) => type === "cgroup" || type === "cgroup2")
    .map(([, point = ""]) => join(point, name))
    .filter((folder) => existsSync(folder));
}

/** Removes a control group with all below it. Throws EBUSY while a process is in one. */
export function removeCgroup(folder: string): void {
  for (const entry of readdirSync(folder, { withFileTypes: true }))
    if (entry.isDirectory()) removeCgroup(join(folder, entry.name));
  rmdirSync(folder);
}

/** Removes the control groups called `name` once they are empty. A dead process leaves them a moment after its parent has heard. */
export async function removeCgroupsCalled(name: string): Promise<void> {
  await until(`control groups called ${name} are gone`, () => {
    try {
      for (const group of cgroupsCalled(name)) removeCgroup(group);
      return true;
    } catch {
      return false; // a process is still in one
    }
  });
}
