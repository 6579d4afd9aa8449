import { systemClock } from "../../core/index.ts";
import { type CliEnvironment, write } from "../context.ts";
import { alignColumns } from "./listing.ts";
import { printable, shorten } from "./printable.ts";

/** The cells of a line of progress. The first cell names what the line is about. */
export type ProgressRow = readonly [string, ...string[]];

/**
 * Shows how far a command is, on standard error, so that scripts find only results on standard output. A terminal gets a table that
 * changes in place. Anything else gets a plain line for each change.
 */
export class Progress {
  readonly #environment: CliEnvironment;
  readonly #isTerminal: boolean;
  /** The lines on the terminal. */
  #drawn: readonly string[] = [];
  /** The last plain line about each thing. */
  readonly #printed = new Map<string, string>();

  constructor(environment: CliEnvironment) {
    this.#environment = environment;
    this.#isTerminal = environment.terminals().stderr && environment.env.TERM !== "dumb";
  }

  /** Shows the rows, and a summary below them. A terminal that is too low loses the last rows. */
  async show(rows: readonly ProgressRow[], summary: string): Promise<void> {
    const text = this.#isTerminal ? this.#redraw(rows, summary) : this.#changes(rows, summary);
    // A command must not fail because nobody reads its progress.
    if (text !== "") await write(this.#environment.stderr, text).catch(() => {});
  }

  /** Shows `what` until `work` has ended, with the seconds that have passed. Returns or throws as `work` does. */
  async during<T>(what: string, work: () => Promise<T>): Promise<T> {
    const ended = new AbortController();
    const step = this.#isTerminal ? 1 : 10;
    const count = async () => {
      for (let seconds = step; ; seconds += step) {
        await systemClock.sleep(step * 1000, ended.signal);
        await this.show([], `${what} … ${seconds}s`);
      }
    };
    await this.show([], `${what} …`);
    count().catch(() => {}); // only the end of the work ends it
    return work().finally(() => ended.abort());
  }

  /**
   * How many rows fit. The cursor cannot return to lines that have left the terminal's top. The first line stays free too: tmux copies
   * a screen to its history if it is erased from there.
   */
  get mostRows(): number {
    if (!this.#isTerminal) return Number.POSITIVE_INFINITY;
    return Math.max(0, (this.#environment.terminals().size.rows || 24) - 3);
  }

  #redraw(rows: readonly ProgressRow[], summary: string): string {
    const columns = this.#environment.terminals().size.columns || 80; // a new pseudo-terminal has the size 0
    const table = alignColumns(rows.slice(0, this.mostRows).map((row) => row.map((cell) => printable(cell))));
    // A line that wraps would take two rows of the terminal.
    const lines = `${table}${printable(summary)}`.split("\n").map((line) => shorten(line, columns - 1));
    if (lines.join("\n") === this.#drawn.join("\n")) return "";
    // ECMA-48: CUU moves the cursor up, and ED erases from there to the end.
    const erase = this.#drawn.length === 0 ? "" : `\x1b[${this.#drawn.length}A\x1b[J`;
    this.#drawn = lines;
    return `${erase}${lines.join("\n")}\n`;
  }

  #changes(rows: readonly ProgressRow[], summary: string): string {
    let text = "";
    for (const row of [...rows, ["", summary] as const]) {
      const line = printable(row.filter((cell) => cell !== "").join(" "));
      if (this.#printed.get(row[0]) !== line) text += `${line}\n`;
      this.#printed.set(row[0], line);
    }
    return text;
  }
}
