import { systemClock } from "../../core/index.ts";
import { type CliEnvironment, write } from "../framework/context.ts";
import { printable, shorten } from "../messages/printable.ts";
import { alignColumns } from "./listing.ts";

/** One row of the progress table. The first cell identifies the row. */
export type ProgressRow = readonly [string, ...string[]];

/**
 * Shows progress on stderr, keeping stdout clean for scripts. On a terminal, it redraws a table in place.
 * Otherwise, it prints one line per change.
 */
export class Progress {
  readonly #environment: CliEnvironment;
  readonly isTerminal: boolean;
  /** The lines currently on screen. */
  #drawn: readonly string[] = [];
  /** The last line printed for each row, in non-terminal mode. */
  readonly #printed = new Map<string, string>();
  #timer: NodeJS.Timeout | undefined;
  #showLatest = async () => {};

  constructor(environment: CliEnvironment) {
    this.#environment = environment;
    this.isTerminal = environment.terminals().stderr && environment.env.TERM !== "dumb";
  }

  /** Shows the rows and a summary line, dropping rows that don't fit the terminal's height. */
  async show(rows: readonly ProgressRow[], summary: string): Promise<void> {
    const text = this.isTerminal ? this.#redraw(rows, summary) : this.#changes(rows, summary);
    // A closed stderr must not fail the command.
    if (text !== "") await write(this.#environment.stderr, text).catch(() => {});
  }

  /** Shows the latest rows within `delayMs`, so that a short wait prints nothing. */
  showLater(rows: readonly ProgressRow[], summary: string, delayMs = 10_000): void {
    this.#showLatest = () => this.show(rows, summary);
    this.#timer ??= setTimeout(() => {
      this.#timer = undefined;
      void this.#showLatest();
    }, delayMs).unref();
  }

  /** Like {@link showLater}, for a counter that changes constantly. A terminal gets ten updates a second. */
  showBusy(summary: string): void {
    this.showLater([], summary, this.isTerminal ? 100 : undefined);
  }

  /** Erases the table from the terminal, and cancels {@link showLater}. */
  async clear(): Promise<void> {
    clearTimeout(this.#timer);
    const erase = this.#replace([]);
    if (erase !== "") await write(this.#environment.stderr, erase).catch(() => {}); // as in show()
  }

  /** Prints "done" after any lines that can't be erased, so that a log doesn't end in the middle of a wait. */
  async conclude(): Promise<void> {
    if (this.#printed.size > 0) await this.show([], "done");
  }

  /** Runs `work` while showing `what` and the elapsed seconds. */
  async during<T>(what: string, work: () => Promise<T>): Promise<T> {
    const ended = new AbortController();
    const step = this.isTerminal ? 1 : 10;
    const count = async () => {
      for (let seconds = step; ; seconds += step) {
        await systemClock.sleep(step * 1000, ended.signal);
        await this.show([], `${what} … ${seconds}s`);
      }
    };
    await this.show([], `${what} …`);
    count().catch(() => {}); // aborted when the work finishes
    return work().finally(() => ended.abort());
  }

  /**
   * How many rows fit on screen, since the cursor can't return to lines that have scrolled off. The top line
   * is kept free too, because erasing from there makes tmux copy the screen into its scrollback.
   */
  get maxRows(): number {
    if (!this.isTerminal) return Number.POSITIVE_INFINITY;
    return Math.max(0, (this.#environment.terminals().size.rows || 24) - 3);
  }

  #redraw(rows: readonly ProgressRow[], summary: string): string {
    const columns = this.#environment.terminals().size.columns || 80; // a new PTY reports size 0
    const table = alignColumns(rows.slice(0, this.maxRows).map((row) => row.map((cell) => printable(cell))));
    // Truncate lines, since wrapping would throw off the row count.
    const lines = `${table}${printable(summary)}`.split("\n").map((line) => shorten(line, columns - 1));
    if (lines.join("\n") === this.#drawn.join("\n")) return "";
    return this.#replace(lines);
  }

  #replace(lines: readonly string[]): string {
    // ECMA-48: CUU moves the cursor up, and ED erases from there to the end.
    const erase = this.#drawn.length === 0 ? "" : `\x1b[${this.#drawn.length}A\x1b[J`;
    this.#drawn = lines;
    return erase + lines.map((line) => `${line}\n`).join("");
  }

  #changes(rows: readonly ProgressRow[], summary: string): string {
    let text = "";
    for (const row of [...rows, ["", summary] as const]) {
      const line = printable(row.filter((cell) => cell !== "").join(" "));
      if (line !== "" && this.#printed.get(row[0]) !== line) text += `${line}\n`;
      this.#printed.set(row[0], line);
    }
    return text;
  }
}
