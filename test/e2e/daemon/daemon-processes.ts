import { readdirSync, readFileSync, readlinkSync } from "node:fs";
import { basename } from "node:path";

export interface RelatedProcess {
  readonly pid: number;
  /** A human-readable description, e.g. `process 4711 (busybox sleep 9) runs in a sandbox`. */
  readonly what: string;
}

/**
 * Finds other processes that name the daemon's directory on their command line, hold a file open in that
 * directory, or run in one of the daemon's containers.
 */
export function relatedProcesses(dir: string): readonly RelatedProcess[] {
  const found: RelatedProcess[] = [];
  for (const name of readdirSync("/proc")) {
    const pid = Number(name);
    if (!Number.isInteger(pid) || pid === process.pid) continue;
    const how = relationOf(pid, dir);
    if (how !== undefined) found.push({ pid, what: `process ${pid} (${commandLine(pid)}) ${how}` });
  }
  return found;
}

/** Returns a process's space-separated command line, or "" if it has exited. */
export function commandLine(pid: number): string {
  return text(`/proc/${pid}/cmdline`).replaceAll("\0", " ").trim();
}

/** Returns the start time in clock ticks since boot (proc_pid_stat(5)), or undefined after exit. */
export function startTicksOf(pid: number): number | undefined {
  const stat = text(`/proc/${pid}/stat`);
  const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
  return stat === "" || fields[0] === "Z" || fields[0] === "X" ? undefined : Number(fields[19]);
}

function relationOf(pid: number, dir: string): string | undefined {
  if (commandLine(pid).includes(dir)) return "was started with the path of the folder";
  if (hostsFile(pid).includes(basename(dir))) return "runs in a sandbox";
  const held = descriptors(pid).find((target) => target.startsWith(dir));
  return held === undefined ? undefined : `holds ${held}`;
}

/**
 * Returns the source of the process's /etc/hosts bind mount, relative to the source file system
 * (proc_pid_mountinfo(5)), or "" if there is no such mount.
 */
function hostsFile(pid: number): string {
  const fields = text(`/proc/${pid}/mountinfo`)
    .split("\n")
    .map((line) => line.split(" "));
  return fields.find(([, , , , point]) => point === "/etc/hosts")?.[3] ?? "";
}

function descriptors(pid: number): readonly string[] {
  try {
    return readdirSync(`/proc/${pid}/fd`).map((fd) => link(`/proc/${pid}/fd/${fd}`));
  } catch {
    return []; // the process exited
  }
}

function link(path: string): string {
  try {
    return readlinkSync(path);
  } catch {
    return "";
  }
}

function text(path: string): string {
  try {
    return readFileSync(path, "utf8");
  } catch {
    return "";
  }
}
