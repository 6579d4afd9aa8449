import { existsSync, readdirSync } from "node:fs";
import { join } from "node:path";

/** Returns the given containers' existing cgroup directories across all mounted hierarchies. */
export function cgroupsOf(ids: Iterable<string>): readonly string[] {
  const top = "/sys/fs/cgroup";
  const hierarchies = [top, ...readdirSync(top).map((name) => join(top, name))];
  return [...ids].flatMap((id) => hierarchies.map((dir) => join(dir, `weft-${id}`))).filter(existsSync);
}
