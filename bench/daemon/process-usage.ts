import { readFileSync } from "node:fs";
import type { TestDaemon } from "../../test/e2e/daemon/test-daemon.ts";

/** Returns a process's RSS in MB (VmRSS in proc_pid_status(5)). Throws if it has exited. */
export function rssOf(pid: number): number {
  return megabytes(readFileSync(`/proc/${pid}/status`, "utf8"), "VmRSS");
}

/** Returns the CPU time in ms of a process's threads, or of its exited children (proc_pid_stat(5)). */
export function cpuTimeOf(pid: number, whose: "own" | "children" = "own"): number {
  const msPerTick = 10;
  const stat = readFileSync(`/proc/${pid}/stat`, "utf8");
  const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
  const [user, system] = fields.slice(whose === "own" ? 11 : 13);
  return (Number(user) + Number(system)) * msPerTick;
}

/** Returns the PIDs of the daemon's conmon processes. */
export function monitorsOf(daemon: Pick<TestDaemon, "processes">): readonly number[] {
  return daemon
    .processes()
    .filter(({ what }) => what.includes("conmon"))
    .map(({ pid }) => pid);
}

/** Returns the host's available memory, in MB. */
export function availableMemory(): number {
  return megabytes(readFileSync("/proc/meminfo", "utf8"), "MemAvailable");
}

function megabytes(text: string, field: string): number {
  const kilobytes = new RegExp(`^${field}:\\s+(\\d+) kB$`, "m").exec(text)?.[1];
  if (kilobytes === undefined) throw new Error(`missing field ${field}`);
  return Number(kilobytes) / 1000;
}
