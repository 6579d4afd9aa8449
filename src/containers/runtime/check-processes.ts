// Finds and kills the processes of one health check. They are identified by session ID or by an inherited
// environment variable, because they share the container's cgroup and can be reparented to its PID 1. A
// process that has neither marker is treated as an ordinary container process, subject to the container's
// limits.

import { randomUUID } from "node:crypto";
import { createReadStream, readdirSync } from "node:fs";
import { readFile, readlink } from "node:fs/promises";
import { text } from "node:stream/consumers";
import { type Clock, sendSignal } from "../../core/index.ts";

const maxEnvironBytes = 64 * 1024;
const roundMs = 100;
/**
 * Escalating steps that avoid leaving zombies, since many init processes never reap orphans. First kill leaf
 * processes, so that their parents reap them. Then send SIGINT, which stops a shell loop that respawns its
 * child. Finally kill everything.
 */
const killSteps = [
  { rounds: 8, signal: "SIGKILL", leavesOnly: true },
  { rounds: 3, signal: "SIGINT", leavesOnly: false },
  { rounds: 3, signal: "SIGKILL", leavesOnly: false },
] as const;

/** Tracks the processes of one health check by host PID. Create it before the check starts. */
export class CheckProcesses {
  /** The `NAME=value` entry to add to the check's environment. */
  readonly marker = `WEFT_HEALTH_CHECK=${randomUUID()}`;
  readonly #preexisting = new Set(readdirSync("/proc"));
  readonly #namespace: Promise<string | undefined>;

  constructor(containerPid: number) {
    this.#namespace = pidNamespaceOf(containerPid);
  }

  /** Kills the remaining processes. `leader` is the check's first process, if known. */
  async kill(leader: number | undefined, clock: Clock): Promise<void> {
    for (const { rounds, signal, leavesOnly } of killSteps)
      for (let round = 0; round < rounds; round++) {
        const processes = await this.#find(leader);
        if (processes.every(({ isZombie }) => isZombie)) return;
        const parents = new Set(processes.map(({ parent }) => parent));
        for (const { pid } of processes) if (!leavesOnly || !parents.has(pid)) sendSignal(pid, signal);
        await clock.sleep(roundMs);
      }
  }

  async #find(leader: number | undefined) {
    const namespace = await this.#namespace;
    if (namespace === undefined || namespace === (await pidNamespaceOf(process.pid))) return [];
    const found = [];
    for (const name of readdirSync("/proc")) {
      const pid = Number(name);
      if (this.#preexisting.has(name) || (await pidNamespaceOf(pid)) !== namespace) continue;
      try {
        const stat = await readFile(`/proc/${pid}/stat`, "latin1");
        const [state, parent, , session] = stat.slice(stat.lastIndexOf(")") + 2).split(" "); // proc_pid_stat(5)
        const environment = () => text(createReadStream(`/proc/${pid}/environ`, { end: maxEnvironBytes }));
        if (Number(session) === leader || (await environment()).includes(this.marker))
          found.push({ pid, parent: Number(parent), isZombie: state === "Z" });
      } catch {
        // The process has exited.
      }
    }
    return found;
  }
}

function pidNamespaceOf(pid: number): Promise<string | undefined> {
  return readlink(`/proc/${pid}/ns/pid`).catch(() => undefined); // the process has exited
}
