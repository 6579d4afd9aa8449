import type { Finding } from "../../api/index.ts";
import { printable } from "./printable.ts";

/** An output line, colored by severity on a terminal. The text must make sense without the color. */
export interface OutputLine {
  readonly text: string;
  readonly level?: Finding["Level"] | undefined;
}

/** SGR codes for red, yellow and green (ECMA-48 §8.3.117). */
const colors: Partial<Record<Finding["Level"], number>> = { problem: 31, warning: 33, ok: 32 };

/** Renders lines, escaping all control characters other than the added color codes. */
export function linesText(lines: readonly OutputLine[], hasColor: boolean): string {
  return lines
    .map(({ text, level }) => {
      const color = hasColor && level !== undefined ? colors[level] : undefined;
      return color === undefined ? `${printable(text)}\n` : `\u001b[${color}m${printable(text)}\u001b[0m\n`;
    })
    .join("");
}
