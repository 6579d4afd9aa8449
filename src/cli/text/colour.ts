import type { Finding } from "../../api/index.ts";
import { printable } from "./printable.ts";

/** A line of output. Its level gives it a colour on a terminal. The words have to say the same without the colour. */
export interface Line {
  readonly text: string;
  readonly level?: Finding["Level"] | undefined;
}

/** Red, yellow and green, as parameters of SGR (ECMA-48 §8.3.117). */
const colours: Partial<Record<Finding["Level"], number>> = { problem: 31, warning: 33, ok: 32 };

/** Returns the lines as text. Only the colours can control a terminal. */
export function linesText(lines: readonly Line[], hasColour: boolean): string {
  return lines
    .map(({ text, level }) => {
      const colour = hasColour && level !== undefined ? colours[level] : undefined;
      return colour === undefined ? `${printable(text)}\n` : `\u001b[${colour}m${printable(text)}\u001b[0m\n`;
    })
    .join("");
}
