// Runs demo commands in a network namespace, printing each one with its duration and output.
import { type ChildProcess, type SpawnOptions, spawn } from "node:child_process";
import { once } from "node:events";
import type { Readable } from "node:stream";
import { text } from "node:stream/consumers";
import { fileURLToPath } from "node:url";
import { inNetnsAt } from "../../src/linux/kernel/netlink/index.ts";

/** Path to the `weft` CLI in this checkout. */
export const weftProgram = fileURLToPath(new URL("../../bundle/main.cjs", import.meta.url));
/** Directory containing the demo scripts. */
const dir = fileURLToPath(new URL(".", import.meta.url));

interface RunResult {
  readonly status: number;
  /** stdout followed by stderr. */
  readonly output: string;
}

/** A shell on either the demo host or the external host. */
export class Shell {
  readonly #netns: string;
  readonly #prompt: string;
  readonly #env: NodeJS.ProcessEnv;

  /** `netns` is the namespace that commands run in. */
  constructor(netns: string, prompt: string, env: Readonly<Record<string, string>> = {}) {
    this.#netns = netns;
    this.#prompt = prompt;
    this.#env = { ...process.env, ...env };
  }

  /** Runs `weft`. Throws unless the exit code equals `status` (default 0). */
  weft(argv: readonly string[], { status = 0 } = {}): Promise<string> {
    return this.#runAndPrint(["weft", ...argv], [process.execPath, weftProgram, ...argv], status);
  }

  /** Like {@link weft}, but runs an arbitrary command. */
  run(argv: readonly string[], { status = 0 } = {}): Promise<string> {
    return this.#runAndPrint(argv, argv, status);
  }

  /** Starts a background process and discards its output. */
  start(argv: readonly string[]): { readonly end: () => Promise<void> } {
    const child = this.#spawn(argv, "ignore");
    const closed = once(child, "close");
    closed.catch(() => {}); // a spawn failure surfaces in end()
    return {
      end: async () => {
        child.kill();
        await closed;
      },
    };
  }

  async #runAndPrint(shown: readonly string[], argv: readonly string[], expected: number): Promise<string> {
    const start = performance.now();
    const { status, output } = await this.#capture(argv);
    const ms = (performance.now() - start).toFixed(0).padStart(6);
    console.log(`${ms} ms  ${this.#prompt}$ ${shown.map(quoted).join(" ")}`);
    for (const line of output.trimEnd().split("\n"))
      if (output !== "") console.log(`${" ".repeat(11)}${line}`);
    if (status !== expected)
      throw new Error(`the demo failed: command exited with code ${status}, expected ${expected}`);
    return output;
  }

  #spawn([program = "", ...args]: readonly string[], output: "pipe" | "ignore"): ChildProcess {
    const options: SpawnOptions = { cwd: dir, env: this.#env, stdio: ["ignore", output, output] };
    return inNetnsAt(this.#netns, () => spawn(program, args, options));
  }

  async #capture(argv: readonly string[]): Promise<RunResult> {
    const child = this.#spawn(argv, "pipe");
    const status = new Promise<number>((resolve, reject) => {
      child.once("error", reject);
      child.once("close", (code) => resolve(code ?? 1));
    });
    const [exitCode, out, err] = await Promise.all([status, textOf(child.stdout), textOf(child.stderr)]);
    return { status: exitCode, output: out + err };
  }
}

async function textOf(stream: Readable | null): Promise<string> {
  return stream === null ? "" : text(stream);
}

/** Quotes an argument for display as part of a shell command. */
function quoted(arg: string): string {
  return /^[\w@%+=:,./[\]-]+$/.test(arg) ? arg : `'${arg}'`;
}
