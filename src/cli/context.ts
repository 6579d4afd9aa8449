import { closeSync, openSync } from "node:fs";
import { type Readable, Writable } from "node:stream";
import { isatty } from "node:tty";
import { type ClientOptions, PlanningClient, WeftClient } from "../api/client/index.ts";
import { SelectedDaemon } from "./contexts/selected-daemon.ts";
import { ExitError, lineOf, UsageError } from "./failures.ts";
import { type Line, linesText } from "./text/colour.ts";
import { printable } from "./text/printable.ts";

/** Which standard streams are a terminal, and the terminal's size in characters. */
export interface Terminals {
  readonly stdin: boolean;
  readonly stdout: boolean;
  readonly stderr: boolean;
  readonly size: { readonly columns: number; readonly rows: number };
}

/** The parts of the process that commands read and write. Tests replace them. */
export interface CliEnvironment {
  readonly env: Readonly<Record<string, string | undefined>>;
  readonly stdin: Readable;
  readonly stdout: Writable;
  readonly stderr: Writable;
  readonly terminals: () => Terminals;
  /** Whether the process has a controlling terminal, whatever its streams are. Default: it has none. */
  readonly hasTerminal?: () => boolean;
  /** Returns the current directory. */
  readonly cwd: () => string;
  readonly isRoot: () => boolean;
  /** Returns the current time in ms since 1970. */
  readonly now: () => number;
  /** Returns a signal that aborts after some ms. */
  readonly timeout: (ms: number) => AbortSignal;
  /** {@link CliContext.isRemote}, for the code that reads paths. CliContext adds it. */
  readonly isRemote?: boolean;
}

/** The environment of this process. */
export const processEnvironment: CliEnvironment = {
  env: process.env,
  // A getter, because Node opens standard input at the first access and then makes a pipe non-blocking. A program that
  // inherits the pipe from weft may not expect that.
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
      return false; // ENXIO says that there is none (tty(4))
    }
  },
  cwd: () => process.cwd(),
  isRoot: () => process.geteuid?.() === 0,
  timeout: (ms) => AbortSignal.timeout(ms),
  now: () => Date.now(),
};

/** Gives commands their environment and a client of the daemon. */
export class CliContext {
  readonly environment: CliEnvironment;
  readonly daemon: SelectedDaemon;
  #client: WeftClient | undefined;

  constructor(environment: CliEnvironment, daemon = new SelectedDaemon(environment), client?: WeftClient) {
    // A spread would call the getter `stdin`, which opens standard input.
    this.environment = Object.create(environment, { isRemote: { get: () => this.isRemote } });
    this.daemon = daemon;
    this.#client = client;
  }

  /** The path of the daemon's socket. Throws UsageError if the daemon is on another host. */
  get socketPath(): string {
    const { address } = this.daemon;
    if (typeof address === "string") return address;
    throw new UsageError(
      `this command needs a daemon on this machine, but you have selected ${address.host}`,
    );
  }

  /** True if the daemon is on another host, which weft reaches by ssh. Its paths and processes are then not ours. */
  get isRemote(): boolean {
    return typeof this.daemon.address !== "string";
  }

  /** How to reach the daemon, for a command that needs a client of its own. */
  get clientOptions(): ClientOptions {
    return this.daemon.clientOptions;
  }

  /** The client of the daemon. */
  get client(): WeftClient {
    this.#client ??= new WeftClient(this.clientOptions);
    return this.#client;
  }

  /** True if `weft plan` runs the command, so that the daemon only plans its changes. */
  get isPlanning(): boolean {
    return this.#client instanceof PlanningClient;
  }

  /** Returns a context whose commands send their changes to `client` and print nothing. */
  forPlanning(client: PlanningClient): CliContext {
    const stdout = new Writable({ write: (_chunk, _encoding, done) => done() });
    return new CliContext(
      Object.create(this.environment, { stdout: { value: stdout } }),
      this.daemon,
      client,
    );
  }

  /** Writes to standard output. Escapes the control characters in a text, except tabs and line ends. */
  print(text: string | Uint8Array): Promise<void> {
    return write(this.environment.stdout, typeof text === "string" ? printable(text, "\t\n") : text);
  }

  /** Prints lines, in their colours on a terminal unless NO_COLOR is set (https://no-color.org). */
  printLines(lines: readonly Line[]): Promise<void> {
    const { env, terminals, stdout } = this.environment;
    return write(stdout, linesText(lines, terminals().stdout && !env.NO_COLOR && env.TERM !== "dumb"));
  }

  /** Prints an error on one line of standard error. Ignores errors of the write, which nobody could see. */
  printError(error: unknown): Promise<void> {
    return write(this.environment.stderr, `weft: ${printable(lineOf(error))}\n`).catch(() => {});
  }

  /** Prints the id of a new object, and the daemon's warnings about it. */
  async printCreated({ Id, Warnings }: { readonly Id: string; readonly Warnings: readonly string[] }) {
    await this.printWarnings(Warnings);
    await this.print(`${Id}\n`);
  }

  async printWarnings(warnings: readonly string[]): Promise<void> {
    for (const warning of warnings) await this.printError(`warning: ${warning}`);
  }

  /** Asks the user to confirm a dangerous command. Returns true for `y` or `yes`. */
  async confirm(warning: string): Promise<boolean> {
    await this.print(`WARNING! ${warning}\nAre you sure you want to continue? [y/N] `);
    return ["y", "yes"].includes((await this.readLine()).toLowerCase());
  }

  /** Reads a line from the terminal, by default without echo. Throws UsageError with `advice` if there is no terminal. */
  async prompt(label: string, advice: string, { isHidden = true } = {}): Promise<string> {
    const { stdin, stderr, terminals } = this.environment;
    if (!terminals().stdin) throw new UsageError(`cannot prompt without a terminal: ${advice}`);
    const { createInterface } = await import("node:readline"); // few commands need it
    // readline turns the terminal's echo off, and writes the typed text to its output.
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

  /** Reads one line from standard input, without spaces at its ends. Empty at the end of the input. */
  async readLine(): Promise<string> {
    const { createInterface } = await import("node:readline"); // few commands need it
    const lines = createInterface({ input: this.environment.stdin });
    try {
      for await (const line of lines) return line.trim();
      return "";
    } finally {
      lines.close();
    }
  }

  /** Calls `work` for each target, also after an error. Prints the errors, and throws ExitError 1 if there was one. */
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
}

/** Writes `text` and waits until the stream has taken it, so that output does not pile up in memory. */
export function write(stream: Writable, text: string | Uint8Array): Promise<void> {
  return new Promise((resolve, reject) => {
    stream.write(text, (error) => (error == null ? resolve() : reject(error)));
  });
}
