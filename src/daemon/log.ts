import { copyFileSync, statSync, truncateSync } from "node:fs";
import { format } from "node:util";
import { pino } from "pino";
import { asWeftError, type DaemonLog } from "../core/index.ts";

/** Fields that are redacted from the log. */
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

/** Maximum bytes to buffer while the log is unwritable. Lines beyond that are dropped. */
const maxBacklogBytes = 256 * 1024;

/** The end of this process's log. Kept in memory because stderr may go to a file, the journal or a TTY. */
const recentLines: string[] = [];
const maxRecentLines = 500;

/** Returns the latest log entries, oldest first. */
export function recentLog(): readonly unknown[] {
  return recentLines.map((line) => JSON.parse(line));
}

/** Opens the daemon's log on stderr. Write errors, as on a full disk or closed TTY, are ignored. */
export function openLog(level: string): DaemonLog {
  const destination = pino.destination({ dest: 2, sync: true, maxLength: maxBacklogBytes });
  destination.on("error", () => {}); // there is nowhere to report the error
  const streamWrite = (line: string) => {
    if (recentLines.push(line) > maxRecentLines) recentLines.shift();
    return line;
  };
  return pino(
    {
      level,
      base: { pid: process.pid },
      redact: { paths: secrets, censor: "(secret)" },
      serializers: {
        // A SuppressedError's own message and stack describe neither of its two failures.
        err: (error) =>
          pino.stdSerializers.err(error instanceof SuppressedError ? asWeftError(error) : error),
      },
      hooks: { streamWrite },
      timestamp: pino.stdTimeFunctions.isoTime,
      formatters: { level: (label) => ({ level: label }) },
    },
    destination,
  );
}

/**
 * Redirects console output from libraries to the logger, so that every log line is JSON. For example, lmdb
 * prints an error for each failed commit.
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
 * Moves the contents of a full log file to `path.1`. The file is truncated rather than renamed because it is
 * the daemon's standard error. Logging is synchronous, so no line is written between the copy and the
 * truncation.
 */
export function rotateDaemonLog(path: string): void {
  if ((statSync(path, { throwIfNoEntry: false })?.size ?? 0) < maxLogBytes) return;
  try {
    copyFileSync(path, `${path}.1`);
  } finally {
    truncateSync(path); // even if there is no space for the copy
  }
}
