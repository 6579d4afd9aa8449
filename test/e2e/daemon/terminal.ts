import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { weftProgram } from "../../cli/weft-program.ts";
import { until } from "../until.ts";
import type { TestDaemon } from "./test-daemon.ts";

/** Runs a shell script in an 80x24 pseudoterminal. The script can call `weft`. */
export class Terminal {
  readonly #child: ChildProcess;
  /** All output so far, with carriage returns removed. */
  shown = "";

  constructor({ socketPath }: Pick<TestDaemon, "socketPath">, commands: string) {
    const script = `weft() { '${process.execPath}' '${weftProgram}' "$@"; }; ${commands}`;
    const env = { PATH: process.env.PATH, WEFT_HOST: socketPath, SHELL: "/bin/sh" };
    this.#child = spawn("script", ["-qec", script, "/dev/null"], { cwd: "/", env, stdio: "pipe" });
    this.#child.stdout?.on("data", (text) => {
      this.shown += String(text).replaceAll("\r", "");
    });
  }

  type(text: string): void {
    this.#child.stdin?.write(text);
  }

  /** Resizes the terminal window. The script must start by running `tty`. */
  resize(rows: number, columns: number): void {
    const [device = ""] = this.shown.split("\n");
    // Avoid stty, which sets rows and columns separately: conmon 2.1.6 drops the second of two back-to-back
    // resizes.
    const script = `import os, sys, termios; termios.tcsetwinsize(os.open(sys.argv[1], os.O_NOCTTY), (${rows}, ${columns}))`;
    execFileSync("python3", ["-c", script, device]);
  }

  async shows(text: string): Promise<void> {
    await until(
      `the terminal shows ${text}`,
      () => this.shown.includes(text),
      () => this.shown,
    );
  }
}
