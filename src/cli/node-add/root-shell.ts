import { WeftError } from "../../core/index.ts";
import { shellWord } from "../options/shell-words.ts";
import type { SshAddress } from "../ssh/ssh-address.ts";
import { connectCommand, SshConnection } from "../ssh/ssh-connection.ts";
import { connectionFailure, lastWords } from "../ssh/ssh-failure.ts";
import { type SshEnvironment, SshProcess } from "../ssh/ssh-process.ts";

/** The shell prints this when it waits for weft. A shell reads ahead, so weft sends nothing before. */
const prompt = "\nweft-shell-waits\n";
const printPrompt = String.raw`printf "\nweft-shell-waits\n"`;

/** How much of a file goes to the host at once. Each part costs two round trips. */
const partBytes = 16 * 1024 * 1024;

/** A shell of root on another host. One login carries all steps of `weft node add`, so that ssh asks for a password only once. */
export class RootShell {
  readonly #ssh: SshProcess;

  /** Starts ssh. Call {@link login} next, and {@link close} in any case. */
  constructor(address: SshAddress, environment: SshEnvironment) {
    // The user's login shell may be fish or csh. All of them read this one quoted word alike.
    const start = `sh -c ${shellWord(`${printPrompt}; exec sh`)}`;
    const asRoot = `if [ $(id -u) = 0 ]; then exec ${start}; else exec sudo -n ${start}; fi`;
    this.#ssh = new SshProcess(address, `sh -c ${shellWord(asRoot)}`, environment);
  }

  /** The host's name in messages. */
  get host(): string {
    return this.#ssh.address.host;
  }

  /** Throws SSH_FAILED, also if the user cannot become root. */
  async login(): Promise<void> {
    await this.#ssh.login(prompt);
    await this.#send(`
      export LC_ALL=C DEBIAN_FRONTEND=noninteractive PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
      umask 022; cd /; trap 'exit 1' HUP PIPE TERM`);
  }

  /**
   * Runs a script, which ends at its first failing command. Returns its output with its errors. `what` completes "cannot …". Throws
   * HOST_SETUP and SSH_FAILED.
   */
  async run(what: string, script: string): Promise<string> {
    // The script does not write to the connection. So it runs to its end, also if the connection breaks.
    const answer = await this.#send(`output=$(exec </dev/null 2>&1; set -e\n${script}\n)
      printf '%s weft-status %s' "$output" "$?"`); // the status comes last, because only the end of a long answer is kept
    const [, output = "", status] = /^(.*) weft-status (\d+)\s*$/s.exec(answer) ?? [];
    if (status === "0") return output;
    throw this.#failure(what, output);
  }

  /** Creates a folder that only root can enter. The shell removes it when it ends. `pattern` is for mktemp(1). Throws as {@link run}. */
  async temporaryFolder(pattern: string): Promise<string> {
    const folder = await this.run("create a folder", `mktemp -d ${pattern}`);
    await this.#send(`trap ${shellWord(`rm -rf ${shellWord(folder)}`)} EXIT`);
    return folder;
  }

  /** Writes a new file on the host. Throws as {@link run} and as `content` do. */
  async upload(content: AsyncIterable<Buffer>, path: string): Promise<void> {
    for await (const part of partsOf(content)) {
      // After a failure the shell has to end, or it would take the rest of the bytes for commands.
      this.#ssh.input.write(
        `{ ${printPrompt}; head -c ${part.length} >> ${shellWord(path)} || exit; ${printPrompt}; }\n`,
      );
      await this.#untilPrompt();
      this.#ssh.input.write(part);
      await this.#untilPrompt("copy the package");
    }
  }

  /** Replaces the shell by a connection to the host's daemon. */
  becomeConnection(): SshConnection {
    this.#ssh.input.write(`exec ${connectCommand({ ...this.#ssh.address, usesSudo: false })}\n`);
    return new SshConnection(this.#ssh);
  }

  /** Ends ssh. */
  close(): void {
    this.#ssh.close();
  }

  /** The braces keep the shell from running a part of the commands if the connection breaks. */
  #send(commands: string): Promise<string> {
    this.#ssh.input.write(`{ ${commands}\n${printPrompt}; }\n`);
    return this.#untilPrompt();
  }

  async #untilPrompt(what = "run a shell"): Promise<string> {
    const { text, isFound } = await this.#ssh.readUntil(prompt);
    if (isFound) return text;
    const end = await this.#ssh.ended;
    if (end.status !== undefined && end.status !== 255) throw this.#failure(what, end.errors);
    const { code, message } = connectionFailure(this.#ssh.address, end);
    throw new WeftError(code, `${message}: run the command again, and it finishes the work`);
  }

  #failure(what: string, output: string): WeftError {
    const reason = output.includes("No space left on device")
      ? "its disk is full: free some space, and run the command again"
      : lastWords(output, 3);
    return new WeftError("HOST_SETUP", `cannot ${what} on ${this.host}: ${reason}`);
  }
}

async function* partsOf(content: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  let chunks: Buffer[] = [];
  let bytes = 0;
  for await (const chunk of content) {
    chunks.push(chunk);
    bytes += chunk.length;
    if (bytes < partBytes) continue;
    yield Buffer.concat(chunks);
    [chunks, bytes] = [[], 0];
  }
  if (bytes > 0) yield Buffer.concat(chunks);
}
