import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { weftProgram } from "../../cli/weft-program.ts";
import { until } from "../until.ts";
import type { TestDaemon } from "./test-daemon.ts";

/** A terminal of 24 lines and 80 columns in which a shell runs a script. The script can call `weft`. */
export class Terminal {
  readonly #child: ChildProcess;
  /** Everything that was shown so far, without carriage returns. */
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

  /** Changes the size, as a user who drags the window does. The script has to begin with `tty`. */
  resize(rows: number, columns: number): void {
    const [device = ""] = this.shown.split("\n");
    // stty would change the rows first, and then the columns. Of two sizes that arrive together, conmon 2.1.6 takes only the first.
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
