// Runs the `weft` CLI for the demos, and prints commands and their output.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { text } from "node:stream/consumers";
import { fileURLToPath } from "node:url";

/** Path to the `weft` CLI in this checkout. */
export const weftProgram = fileURLToPath(new URL("../../dist/bundle/main.cjs", import.meta.url));
const columns = 100;

type RunOptions = { readonly exitCodes?: readonly number[]; readonly signal?: AbortSignal };

/** A shell on this machine. */
export class Shell {
  readonly #env: NodeJS.ProcessEnv;

  constructor(env: Readonly<Record<string, string>> = {}) {
    this.#env = { ...process.env, ...env };
  }

  /** Like {@link capture}, but prints the command and its output. */
  async weft(argv: readonly string[]): Promise<void> {
    print(`$ weft ${argv.map(quoted).join(" ")}`);
    print(await this.capture(argv));
  }

  /** Runs `weft` and returns its stdout followed by its stderr. Throws if its exit code is not in `exitCodes`. */
  async capture(argv: readonly string[], { exitCodes = [0], signal }: RunOptions = {}): Promise<string> {
    // Detached, so that Ctrl-C can't interrupt `weft lab up` or `weft lab down` halfway.
    const options = { env: this.#env, detached: true, signal, killSignal: "SIGKILL" } as const;
    const child = spawn(process.execPath, [weftProgram, ...argv], {
      ...options,
      stdio: ["ignore", "pipe", "pipe"],
    });
    const [[code], out, err] = await Promise.all([
      once(child, "close"),
      text(child.stdout),
      text(child.stderr),
    ]);
    if (exitCodes.includes(code)) return out + err;
    throw new Error(`weft ${argv.map(quoted).join(" ")} exited with code ${code}\n${out}${err}`.trimEnd());
  }
}

/** Prints text. A long line wraps between words, and continues under its start or its level, such as PROBLEM. */
export function print(lines: string, indent = "    "): void {
  for (const line of lines === "" ? [] : lines.trimEnd().split("\n")) {
    const hang = indent + " ".repeat(/^(PROBLEM)? */.exec(line)?.[0].length ?? 0);
    const parts = line.match(new RegExp(`(.{1,${columns - hang.length}}|\\S+)( +|$)`, "g")) ?? [""];
    for (const [at, part] of parts.entries()) console.log(`${at === 0 ? indent : hang}${part}`.trimEnd());
  }
}

/** Quotes an argument for display as part of a shell command. */
function quoted(arg: string): string {
  return /^[\w@%+=:,./[\]-]+$/.test(arg) ? arg : `'${arg}'`;
}
