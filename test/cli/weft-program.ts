import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { text } from "node:stream/consumers";
import { builtFile } from "../support/build.ts";

/** Path to the bundled CLI. */
export const weftProgram = builtFile("bundle/main.cjs");

export interface ProcessResult {
  readonly status: number | null;
  readonly stdout: string;
  readonly stderr: string;
}

export class WeftProcess {
  readonly child: ChildProcess;
  readonly #result: Promise<ProcessResult>;

  constructor(
    socketPath: string,
    argv: readonly string[],
    {
      cwd,
      env: extraEnv,
      program = weftProgram,
    }: { readonly cwd?: string; readonly env?: NodeJS.ProcessEnv; readonly program?: string } = {},
  ) {
    // Keep the CLI away from this machine's own Docker and Podman.
    const env = { PATH: process.env.PATH, WEFT_BUILDER: "none", WEFT_HOST: socketPath, ...extraEnv };
    const child = spawn(process.execPath, ["--", program, ...argv], { cwd, env, stdio: "pipe" });
    this.child = child;
    const exit = once(child, "close");
    this.#result = Promise.all([exit, text(child.stdout), text(child.stderr)]).then(
      ([[status], stdout, stderr]) => ({
        status,
        stdout,
        stderr,
      }),
    );
  }

  /** Writes `input`, closes stdin and waits for the process to exit. */
  end(input = ""): Promise<ProcessResult> {
    this.child.stdin?.on("error", () => {}); // ignore EPIPE
    this.child.stdin?.end(input);
    return this.#result;
  }
}

/** Runs `weft` as a child process and waits for it to exit. */
export function runWeft(socketPath: string, argv: readonly string[], input?: string): Promise<ProcessResult> {
  return new WeftProcess(socketPath, argv).end(input);
}
