import assert from "node:assert/strict";
import { existsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { findCgroups } from "../../support/peers/cgroups.ts";

/** Adds workers of 30 MB, each far smaller than the daemon, until one is killed. Then exits as that worker did. */
export const pool = `while [ ! -e /dev/shm/killed ]; do
  { dd if=/dev/zero bs=30M count=1 2>/dev/null || : > /dev/shm/killed; } | sleep 1d &
  sleep 0.1
done; exit 137`;

/** Limits the lab node's own cgroup, v1 or v2. Returns a function that lifts the limit. */
export function limitMemory({ id }, bytes) {
  const limits = {
    "memory.limit_in_bytes": bytes,
    "memory.memsw.limit_in_bytes": bytes,
    "memory.max": bytes,
    "memory.swap.max": 0,
  };
  const files = findCgroups(`weft-${id}`).flatMap((dir) =>
    Object.entries(limits).map(([name, value]) => [join(dir, name), value]),
  );
  const present = files.filter(([path]) => existsSync(path));
  assert.notEqual(present.length, 0, "the host has a memory controller");
  for (const [path, value] of present) writeFileSync(path, String(value));
  return () => {
    for (const [path] of present.toReversed()) writeFileSync(path, path.endsWith(".max") ? "max" : "-1");
  };
}
