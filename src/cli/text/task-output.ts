import type { TaskOutput } from "../../api/index.ts";
import { printable } from "../messages/printable.ts";

export interface TaskOutputStyle {
  readonly timestamps: boolean;
  readonly isTerminal: boolean;
  /** Omit the task and node name prefix. */
  readonly isRaw?: boolean;
}

/** Unicode line breaks (UAX #14), plus backspace, which could also overwrite the line's prefix. */
const lineEnds = /[\n\v\f\r\u0085\u2028\u2029\b]/g;
const rfc3339 = /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d{1,9})?(Z|[+-]\d\d:\d\d)$/;

/**
 * Formats a log entry as exactly one line, prefixed with its task name. The text, timestamp and node name are
 * untrusted, so they are sanitized to prevent log spoofing and terminal escape injection.
 */
export function taskOutputLine(
  { Task, Node, Time, Text }: TaskOutput,
  { timestamps, isTerminal, isRaw = false }: TaskOutputStyle,
): string {
  const time = timestamps ? `${rfc3339.test(Time) ? Time : "invalid-time"} ` : "";
  const line = Text.replace(/\r$/, ""); // some programs end their lines with CR LF
  const escaped = isRaw ? /\n/g : lineEnds; // raw output has no prefix to forge
  const text = isTerminal ? printable(line, "\t") : line.replace(escaped, (end) => printable(end));
  const source = isRaw ? "" : `${printable(`${Task}@${Node}`)} | `;
  return `${time}${source}${text}\n`;
}
