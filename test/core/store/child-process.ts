import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import type { TestContext } from "node:test";
import { fileURLToPath } from "node:url";
import { atEnd } from "./cleanup.ts";

/** Resolves a script. `name` is relative to this directory and has no extension. */
function programPath(name: string): string {
  return fileURLToPath(new URL(`./${name}.ts`, import.meta.url));
}

/** Runs a test helper script as a child process and collects its stdout. */
export class TestProcess {
  readonly #child: ChildProcess;
  readonly #closed: Promise<unknown>;
  #output = "";
  #wake: () => void = () => {};

  /** Starts the process and kills it when the test ends. `limitKiB` caps the size of its files. */
  constructor(t: TestContext, name: string, args: readonly string[], limitKiB?: number) {
    const command = [process.execPath, programPath(name), ...args];
    // In dash, `ulimit -f` uses 512-byte blocks.
    const limited = ["sh", "-c", `ulimit -f ${(limitKiB ?? 0) * 2}; exec "$@"`, "sh", ...command];
    const [file = "", ...rest] = limitKiB === undefined ? command : limited;
    this.#child = spawn(file, rest, { stdio: ["pipe", "pipe", "ignore"] });
    this.#closed = once(this.#child, "close");
    atEnd(t, () => this.kill());
    this.#child.stdin?.on("error", () => {}); // child may be gone
    this.#child.stdout?.setEncoding("utf8").on("data", (text: string) => {
      this.#output += text;
      this.#wake();
    });
    this.#child.once("close", () => this.#wake());
  }

  /** The complete lines of output so far. */
  get lines(): readonly string[] {
    return this.#output.split("\n").slice(0, -1);
  }

  /** Writes one byte to stdin to signal the process to proceed. */
  go(): void {
    this.#child.stdin?.write("g");
  }

  /** Waits until the process has written `count` lines or exited. */
  async waitForLines(count: number): Promise<void> {
    while (this.lines.length < count && this.#child.exitCode === null && this.#child.signalCode === null) {
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    }
  }

  /** Kills the process and waits until it has exited and its output is fully read. */
  async kill(): Promise<void> {
    this.#child.kill("SIGKILL");
    await this.#closed;
  }

  /** Waits for the process to exit and returns its exit code or terminating signal. */
  async wait(): Promise<number | NodeJS.Signals | null> {
    await this.#closed;
    return this.#child.exitCode ?? this.#child.signalCode;
  }
}
