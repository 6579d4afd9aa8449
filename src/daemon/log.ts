import { copyFileSync, statSync, truncateSync } from "node:fs";
import { format } from "node:util";
import { pino } from "pino";
import type { DaemonLog } from "../core/index.ts";

/** The names of fields that are never written. */
const secrets = [
  "Env",
  "environment",
  "*.Env",
  "*.environment",
  "Command.Env",
  "config.Command.Env",
  "key",
  "*.key",
];

/** The most bytes of unwritten lines to keep while the log cannot be written. Further lines are lost. */
const longestBacklog = 256 * 1024;

/**
 * Opens the daemon's log on standard error. The daemon continues if the log cannot be written, such as on a full disk
 * or after its terminal has closed.
 */
export function openLog(level: string): DaemonLog {
  const destination = pino.destination({ dest: 2, sync: true, maxLength: longestBacklog });
  destination.on("error", () => {}); // there is nowhere to report the error
  return pino(
    {
      level,
      base: { pid: process.pid },
      redact: { paths: secrets, censor: "(secret)" },
      timestamp: pino.stdTimeFunctions.isoTime,
      formatters: { level: (label) => ({ level: label }) },
    },
    destination,
  );
}

/**
 * Leads what libraries print on the console into the log, which would otherwise have lines that are not JSON. lmdb prints the error of
 * each commit that fails.
 */
export function captureConsole(log: DaemonLog): void {
  const levels = { error: "error", warn: "warn", log: "info", info: "info", debug: "debug" } as const;
  for (const [method, level] of Object.entries(levels))
    Object.assign(console, {
      [method]: (...values: readonly unknown[]) => log[level]({ component: "library" }, format(...values)),
    });
}

/** Kept small because the log is under /run, which is in memory. */
const maxLogBytes = 5 * 1024 * 1024;

/**
 * Moves the contents of a full log file to `path.1`. The file is truncated rather than renamed because it is the
 * daemon's standard error. Logging is synchronous, so no line is written between the copy and the truncation.
 */
export function rotateDaemonLog(path: string): void {
  if ((statSync(path, { throwIfNoEntry: false })?.size ?? 0) < maxLogBytes) return;
  try {
    copyFileSync(path, `${path}.1`);
  } finally {
    truncateSync(path); // even if there is no space for the copy
  }
}
