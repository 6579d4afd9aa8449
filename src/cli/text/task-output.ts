import type { TaskOutput } from "../../api/index.ts";
import { printable } from "./printable.ts";

/** How {@link taskOutputLine} shows a line. */
export interface TaskOutputStyle {
  readonly timestamps: boolean;
  readonly isTerminal: boolean;
  /** True leaves out the names of the task and of its node. */
  readonly isRaw?: boolean;
}

/** The characters that Unicode counts as line ends (UAX #14), and backspace, which also leads back to the line's beginning. */
const lineEnds = /[\n\v\f\r\u0085\u2028\u2029\b]/g;
const rfc3339 = /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d{1,9})?(Z|[+-]\d\d:\d\d)$/;

/**
 * Returns exactly one line, which begins with the name of its task. A task chooses the text, and its node chooses the time and its own
 * name. Neither can make the line look like a line of another task, or control a terminal.
 */
export function taskOutputLine(
  { Task, Node, Time, Text }: TaskOutput,
  { timestamps, isTerminal, isRaw = false }: TaskOutputStyle,
): string {
  const time = timestamps ? `${rfc3339.test(Time) ? Time : "invalid-time"} ` : "";
  const line = Text.replace(/\r$/, ""); // some programs end their lines with CR LF
  const text = isTerminal ? printable(line, "\t") : line.replace(lineEnds, (end) => printable(end));
  const source = isRaw ? "" : `${printable(`${Task}@${Node}`)} | `;
  return `${time}${source}${text}\n`;
}
