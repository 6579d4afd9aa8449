import { readdirSync, readlinkSync, statSync } from "node:fs";

/**
 * Maps each container's network namespace inode to one of its PIDs, for any container engine. Ignores host
 * processes that entered only the network namespace, as with `nsenter -n`.
 */
export function containerProcesses(): ReadonlyMap<number, number> {
  const ownMounts = readlinkSync("/proc/self/ns/mnt");
  const processes = new Map<number, number>();
  const pids = readdirSync("/proc")
    .map(Number)
    .filter(Number.isInteger)
    .sort((a, b) => a - b);
  for (const pid of pids) {
    try {
      const { ino } = statSync(`/proc/${pid}/ns/net`);
      if (!processes.has(ino) && readlinkSync(`/proc/${pid}/ns/mnt`) !== ownMounts) processes.set(ino, pid);
    } catch {
      // The process has exited.
    }
  }
  return processes;
}
