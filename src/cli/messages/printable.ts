import { capitalized, unprintable } from "../../core/index.ts";

const everyUnprintable = new RegExp(unprintable, "gu");

/**
 * Escapes control characters, except those in `kept`, to prevent terminal escape injection. JSON stays valid:
 * its only unescaped control characters are U+007F and above, and this function gives those JSON-style
 * escapes.
 */
export function printable(text: string, kept = ""): string {
  return text.replace(everyUnprintable, (character) => {
    if (kept.includes(character)) return character;
    const code = character.charCodeAt(0).toString(16);
    return character < " " ? `\\x${code.padStart(2, "0")}` : `\\u${code.padStart(4, "0")}`;
  });
}

/** Truncates a string to `length` characters, including a trailing ellipsis. */
export function shorten(text: string, length: number): string {
  const characters = [...text];
  return characters.length <= length ? text : `${characters.slice(0, length - 1).join("")}…`;
}

/** Formats an object as a title followed by one line per field. */
export function fieldLines(title: string, fields: object): string {
  const entries = Object.entries(fields).map(
    ([name, value]) => [`${humanize(name)}:`, String(value)] as const,
  );
  const width = Math.max(0, ...entries.map(([name]) => name.length));
  const lines = entries.map(([name, value]) => ` ${name.padEnd(width)}  ${printable(value)}`.trimEnd());
  return `${[`${title}:`, ...lines].join("\n")}\n`;
}

/** Turns `MemoryBytes` into `Memory bytes`. */
function humanize(field: string): string {
  return capitalized(field.replaceAll(/(?<=[a-z])(?=[A-Z])/g, " ").toLowerCase());
}
