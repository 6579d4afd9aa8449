import { readdirSync, readlinkSync, statSync } from "node:fs";

/**
 * Returns a process of each container, by the inode of its network namespace. So weft finds the files and the cgroup of a container
 * of any engine. A process that has only entered the namespace, as by `nsenter -n`, does not count.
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
      // The process has ended.
    }
  }
  return processes;
}
