/** A shell command from the documentation, with its expected output. */
export interface DocCommand {
  /** The machine to run on, taken from the name before the `$` prompt. Empty for the host. */
  readonly where: string;
  readonly command: string;
  /**
   * Expected output. Within a line, `…` matches any text. On a line of its own, it matches one or more lines.
   */
  readonly printed: readonly string[];
  /** The 1-based line number in the file. */
  readonly lineNumber: number;
}

/**
 * Extracts the commands after `$ ` or `NAME$ ` prompts from a Markdown document's `console` blocks, including
 * backslash continuation lines.
 */
export function parseCommands(markdown: string): readonly DocCommand[] {
  const found: { where: string; command: string; printed: string[]; lineNumber: number }[] = [];
  let inBlock = false;
  for (const [index, line] of markdown.split("\n").entries()) {
    if (line.startsWith("```")) inBlock = line === "```console";
    else if (inBlock) {
      const last = found.at(-1);
      if (last?.command.endsWith("\\") === true) {
        last.command += `\n${line}`;
        continue;
      }
      const [, where, command] = /^(\w*)\$ (.+)$/.exec(line) ?? [];
      if (where !== undefined && command !== undefined)
        found.push({ where, command, printed: [], lineNumber: index + 1 });
      else last?.printed.push(line);
    }
  }
  return found;
}

/** Compiles expected output into a regex that ignores trailing and repeated spaces. */
export function patternOf(printed: readonly string[]): RegExp {
  const lines = printed.map((line) => {
    if (line === "…") return "(?:.*\n)+";
    return `${line.trimEnd().split("…").map(escaped).join(".*").replaceAll(/ +/g, " +")}\n`;
  });
  return new RegExp(`^${lines.join("")}$`);
}

function escaped(text: string): string {
  return text.replaceAll(/[.*+?^${}()|[\]\\/]/g, "\\$&");
}
