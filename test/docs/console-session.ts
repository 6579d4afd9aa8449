import type { ChildProcess } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import type { TestNetns } from "../support/netns-fixture.ts";

/** Separates a command's output from its exit code. Never appears in normal output. */
const marker = "\u0001ended\u0001";

/** A persistent shell in a network namespace, with stderr merged into stdout. */
export class ConsoleSession {
  readonly #shell: ChildProcess;
  readonly #lines: AsyncIterator<string>;

  /** `prepare` runs under sh before the shell starts. `env` is the shell's entire environment. */
  constructor(
    netns: TestNetns,
    init: { readonly cwd: string; readonly env: NodeJS.ProcessEnv; readonly prepare?: string },
  ) {
    const { cwd, env, prepare = "true" } = init;
    // A private mount namespace isolates the shell's mounts and cleans them up on exit.
    const args = ["--mount", "sh", "-c", `${prepare} && exec bash --norc --noprofile -s 2>&1`];
    this.#shell = netns.start("unshare", args, { cwd, env, stdio: ["pipe", "pipe", "inherit"] });
    if (this.#shell.stdout === null) throw new Error("a shell without a pipe");
    this.#lines = createInterface({ input: this.#shell.stdout })[Symbol.asyncIterator]();
  }

  /** Runs a command and returns its exit code and output. Throws if the shell has exited. */
  async type(command: string): Promise<{ readonly status: number; readonly printed: string }> {
    // Redirect stdin so that the command can't consume input meant for the shell.
    this.#shell.stdin?.write(`{ ${command}\n} < /dev/null; printf '${marker}%s\\n' "$?"\n`);
    let printed = "";
    for (;;) {
      const { value, done } = await this.#lines.next();
      if (done === true) throw new Error(`the shell ended at ${command}: ${printed}`);
      const at = value.indexOf(marker);
      if (at >= 0) {
        const rest = value.slice(0, at);
        return {
          status: Number(value.slice(at + marker.length)),
          printed: `${printed}${rest && `${rest}\n`}`,
        };
      }
      printed += `${value.trimEnd()}\n`;
    }
  }

  /** Closes stdin and waits for the shell to exit. */
  async close(): Promise<void> {
    if (this.#shell.exitCode !== null || this.#shell.signalCode !== null) return;
    const closed = once(this.#shell, "close");
    this.#shell.stdin?.end();
    await closed;
  }
}
