import { closeSync, openSync } from "node:fs";
import { type Readable, Writable } from "node:stream";
import { isatty } from "node:tty";
import { type ClientOptions, PlanningClient, WeftClient } from "../../api/client/index.ts";
import type { Created } from "../../api/index.ts";
import { isWeftError } from "../../core/index.ts";
import { SelectedDaemon } from "../contexts/selected-daemon.ts";
import { linesText, type OutputLine } from "../messages/color.ts";
import { ExitError, errorLine, UsageError } from "../messages/failures.ts";
import { printable } from "../messages/printable.ts";

/** Which standard streams are TTYs, and the terminal size in characters. */
export interface Terminals {
  readonly stdin: boolean;
  readonly stdout: boolean;
  readonly stderr: boolean;
  readonly size: { readonly columns: number; readonly rows: number };
}

/** The process state and I/O that commands use, injectable for tests. */
export interface CliEnvironment {
  readonly env: Readonly<Record<string, string | undefined>>;
  readonly stdin: Readable;
  readonly stdout: Writable;
  readonly stderr: Writable;
  readonly terminals: () => Terminals;
  /** Whether the process has a controlling terminal, even if stdio is redirected. Defaults to false. */
  readonly hasTerminal?: () => boolean;
  readonly cwd: () => string;
  readonly isRoot: () => boolean;
  /** Returns the current Unix time in ms. */
  readonly now: () => number;
  /** Returns a signal that aborts after `ms`. */
  readonly timeout: (ms: number) => AbortSignal;
  /** Mirrors {@link CliContext.isRemote} for path-handling code. Set by CliContext. */
  readonly isRemote?: boolean;
}

export const processEnvironment: CliEnvironment = {
  env: process.env,
  // Lazy, because Node makes a stdin pipe non-blocking on first access, which can break child processes that
  // inherit it.
  get stdin() {
    return process.stdin;
  },
  stdout: process.stdout,
  stderr: process.stderr,
  terminals: () => {
    const { columns = 80, rows = 24 } = process.stdout;
    return { stdin: isatty(0), stdout: isatty(1), stderr: isatty(2), size: { columns, rows } };
  },
  hasTerminal: () => {
    try {
      closeSync(openSync("/dev/tty", "r"));
      return true;
    } catch {
      return false; // ENXIO: no controlling terminal (tty(4))
    }
  },
  cwd: () => process.cwd(),
  isRoot: () => process.geteuid?.() === 0,
  timeout: (ms) => AbortSignal.timeout(ms),
  now: () => Date.now(),
};

/** Provides commands with their environment, a daemon client and output helpers. */
export class CliContext {
  readonly environment: CliEnvironment;
  readonly daemon: SelectedDaemon;
  /** The note, if any, that the command's output covers only one node. See one-node-note.ts. */
  scopeNotes: Promise<readonly string[]> = Promise.resolve([]);
  #client: WeftClient | undefined;

  constructor(environment: CliEnvironment, daemon = new SelectedDaemon(environment), client?: WeftClient) {
    // Spreading would invoke the `stdin` getter and open stdin.
    this.environment = Object.create(environment, { isRemote: { get: () => this.isRemote } });
    this.daemon = daemon;
    this.#client = client;
  }

  /** Path of the daemon's socket. Throws UsageError if the daemon is remote. */
  get socketPath(): string {
    const { address } = this.daemon;
    if (typeof address === "string") return address;
    throw new UsageError(`this command requires a local daemon, but the selected host is ${address.host}`);
  }

  /** Whether the daemon is reached over SSH, in which case its paths and PIDs are not local. */
  get isRemote(): boolean {
    return typeof this.daemon.address !== "string";
  }

  /** Connection options, for commands that create their own client. */
  get clientOptions(): ClientOptions {
    return this.daemon.clientOptions;
  }

  /** The shared daemon client, created on first use. */
  get client(): WeftClient {
    this.#client ??= new WeftClient(this.clientOptions);
    return this.#client;
  }

  /** Whether the command is running as a dry run under `weft plan`. */
  get isPlanning(): boolean {
    return this.#client instanceof PlanningClient;
  }

  /** Returns a dry-run context that sends requests to `client` and discards stdout. */
  forPlanning(client: PlanningClient): CliContext {
    const stdout = new Writable({ write: (_chunk, _encoding, done) => done() });
    return new CliContext(
      Object.create(this.environment, { stdout: { value: stdout } }),
      this.daemon,
      client,
    );
  }

  /** Writes to stdout. Control characters in strings are escaped, except for tabs and newlines. */
  print(text: string | Uint8Array): Promise<void> {
    return write(this.environment.stdout, typeof text === "string" ? printable(text, "\t\n") : text);
  }

  /** Prints lines, using color on a terminal unless NO_COLOR is set (https://no-color.org). */
  printLines(lines: readonly OutputLine[]): Promise<void> {
    const { env, terminals, stdout } = this.environment;
    return write(stdout, linesText(lines, terminals().stdout && !env.NO_COLOR && env.TERM !== "dumb"));
  }

  /** Prints a one-line error to stderr. Write failures are ignored, since they can't be reported. */
  printError(error: unknown): Promise<void> {
    // This error tells the user to join a group, which only a new login would notice.
    if (isWeftError(error, "READ_ONLY")) this.daemon.forgetLogin();
    return this.printErrorLines([`weft: ${errorLine(error)}`]);
  }

  /** Like {@link printError}, without a prefix, for lines that the user copies. */
  printErrorLines(lines: readonly string[]): Promise<void> {
    return write(this.environment.stderr, lines.map((line) => `${printable(line)}\n`).join("")).catch(
      () => {},
    );
  }

  /** Prints a new object's ID and any warnings and notes from the daemon. */
  async printCreated({ Id, Warnings, Notes }: Created) {
    await this.printWarnings(Warnings);
    await this.printNotes(Notes);
    await this.print(`${Id}\n`);
  }

  async printWarnings(warnings: readonly string[]): Promise<void> {
    for (const warning of warnings) await this.printError(`warning: ${warning}`);
  }

  async printNotes(notes: readonly string[] = []): Promise<void> {
    for (const note of notes) await this.printError(`note: ${note}`);
  }

  /** Asks the user to confirm a dangerous command. Returns true for `y` or `yes`. */
  async confirm(warning: string): Promise<boolean> {
    await this.print(`WARNING! ${warning}\nAre you sure you want to continue? [y/N] `);
    return ["y", "yes"].includes((await this.readLine()).toLowerCase());
  }

  /** Prompts for a line, without echo by default. Throws UsageError with `advice` if there is no TTY. */
  async prompt(label: string, advice: string, { isHidden = true } = {}): Promise<string> {
    const { stdin, stderr, terminals } = this.environment;
    if (!terminals().stdin) throw new UsageError(`cannot prompt without a terminal: ${advice}`);
    const { createInterface } = await import("node:readline"); // few commands need it
    // readline echoes typed characters to `output`, so use a stream that discards them.
    const output = new Writable({ write: (_chunk, _encoding, done) => done() });
    const lines = createInterface({ input: stdin, output, terminal: isHidden });
    stderr.write(label);
    try {
      for await (const line of lines) return line;
      throw new ExitError(1, "canceled");
    } finally {
      lines.close();
      if (isHidden) stderr.write("\n");
    }
  }

  /** Reads and trims one line from stdin. Returns an empty string at EOF. */
  async readLine(): Promise<string> {
    const { createInterface } = await import("node:readline"); // few commands need it
    using lines = createInterface({ input: this.environment.stdin });
    for await (const line of lines) return line.trim();
    return "";
  }

  /** Calls `work` for each target, printing errors and continuing. Throws ExitError(1) if any failed. */
  async forEach<T>(targets: readonly T[], work: (target: T) => Promise<void>): Promise<void> {
    let failed = false;
    for (const target of targets) {
      try {
        await work(target);
      } catch (error) {
        failed = true;
        await this.printError(error);
      }
    }
    if (failed) throw new ExitError(1);
  }

  /** Like {@link forEach}, but also prints each name once its change has succeeded. */
  changeEach(names: readonly string[], change: (name: string) => Promise<void>): Promise<void> {
    return this.forEach(names, async (name) => {
      await change(name);
      await this.print(`${name}\n`);
    });
  }
}

/** Writes `text` and waits for it to flush, so that output doesn't pile up in memory. */
export function write(stream: Writable, text: string | Uint8Array): Promise<void> {
  return new Promise((resolve, reject) => {
    stream.write(text, (error) => (error == null ? resolve() : reject(error)));
  });
}
