import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import path from "node:path";
import { text } from "node:stream/consumers";
import { repositoryFolder } from "../fixture-file.ts";

/** Path to the bundled CLI. */
export const weftProgram = path.join(repositoryFolder(), "dist/bundle/main.cjs");

/** Output and exit code of a finished process. */
export interface Ended {
  readonly status: number | null;
  readonly stdout: string;
  readonly stderr: string;
}

/** A `weft` child process. */
export class WeftProcess {
  readonly child: ChildProcess;
  readonly #ended: Promise<Ended>;

  constructor(
    socketPath: string,
    argv: readonly string[],
    {
      cwd,
      env: more,
      program = weftProgram,
    }: { readonly cwd?: string; readonly env?: NodeJS.ProcessEnv; readonly program?: string } = {},
  ) {
    const env = { PATH: process.env.PATH, WEFT_HOST: socketPath, ...more };
    const child = spawn(process.execPath, ["--", program, ...argv], { cwd, env, stdio: "pipe" });
    this.child = child;
    const exit = once(child, "close");
    this.#ended = Promise.all([exit, text(child.stdout), text(child.stderr)]).then(
      ([[status], stdout, stderr]) => ({
        status,
        stdout,
        stderr,
      }),
    );
  }

  /** Writes `input`, closes stdin and waits for the process to exit. */
  end(input = ""): Promise<Ended> {
    this.child.stdin?.on("error", () => {}); // ignore EPIPE
    this.child.stdin?.end(input);
    return this.#ended;
  }
}

/** Runs `weft` as a child process and waits for it to exit. */
export function runWeft(socketPath: string, argv: readonly string[], input?: string): Promise<Ended> {
  return new WeftProcess(socketPath, argv).end(input);
}
