import type { ChildProcessWithoutNullStreams } from "node:child_process";
import type { Readable, Writable } from "node:stream";
import { printable } from "../text/printable.ts";
import { destinationOf, portOptionOf, type SshAddress } from "./ssh-address.ts";
import { loginFailure, type SshEnd } from "./ssh-failure.ts";

/** What ssh needs of weft's process. */
export interface SshEnvironment {
  readonly env: Readonly<Record<string, string | undefined>>;
  readonly stderr: Writable;
  readonly terminals: () => { readonly stderr: boolean };
}

/** All else is left to the user's configuration, above all the check of host keys. */
const sshOptions = [
  "RequestTTY=no", // a terminal would change the bytes
  "RemoteCommand=none",
  "ClearAllForwardings=yes", // the user's own session may hold these ports
  "ConnectTimeout=30",
  "ServerAliveInterval=15", // ssh gives a silent host up after three of these
].flatMap((option) => ["-o", option]);

/** How much of ssh's errors and of a remote command's output weft keeps, in characters. */
const mostText = 256 * 1024;
/** A login that takes longer waits for the user, who then has to see what ssh says. In ms. */
const slowLoginMs = 1500;
/** How long to wait for the last errors of an ssh that has ended, ms. Its ProxyCommand may keep the pipe open. */
const lastErrorsMs = 200;

const endingSignals = ["SIGHUP", "SIGINT", "SIGQUIT", "SIGTERM"] as const;
/** Each of these has one listener for each of the ending signals. `weft node add` runs two. */
const running = new Set<SshProcess>();

/** The user's ssh program, which runs one command on a host. It ends with this process at the latest. */
export class SshProcess {
  readonly address: SshAddress;
  /** Never rejects. */
  readonly ended: Promise<SshEnd>;
  readonly #child: ChildProcessWithoutNullStreams;
  readonly #environment: SshEnvironment;
  #errors = "";
  #isLoggedIn = false;

  /** The host's shell reads `command`. With `isBatch`, ssh fails where it would ask the user. */
  constructor(address: SshAddress, command: string, environment: SshEnvironment, isBatch = false) {
    const options = [...sshOptions, ...(isBatch ? ["-o", "BatchMode=yes"] : []), ...portOptionOf(address)];
    this.address = address;
    this.#environment = environment;
    // Before ssh starts, or a signal could leave it behind. Before other listeners too, because one may remove itself.
    for (const signal of endingSignals) process.prependListener(signal, this.#onSignal);
    this.#child = spawnSsh([...options, "--", destinationOf(address), command], environment.env);
    this.#child.stdin.on("error", () => {}); // `ended` has the reason
    this.#child.stderr.setEncoding("utf8").on("data", (text: string) => {
      this.#errors = (this.#errors + text).slice(-mostText);
    });
    this.ended = new Promise((resolve) => {
      const end = (status: number | null) => resolve({ status: status ?? undefined, errors: this.#errors });
      this.#child.on("error", ({ message }) => resolve({ status: 255, errors: message }));
      this.#child.on("exit", (status) => setTimeout(end, lastErrorsMs, status).unref());
      this.#child.on("close", end);
    });
    running.add(this);
    process.on("exit", this.close);
  }

  /** The remote command's standard input. */
  get input(): Writable {
    return this.#child.stdin;
  }

  /** The remote command's standard output. */
  get output(): Readable {
    return this.#child.stdout;
  }

  /** Waits until the remote command prints `greeting`. Skips what the host's shell profile prints before. Throws SSH_FAILED. */
  async login(greeting: string): Promise<void> {
    const stopShowing = this.#showSlowLogin();
    const { text, isFound } = await this.readUntil(greeting).finally(stopShowing);
    if (!isFound) throw loginFailure(this.address, await this.ended, text);
    this.#isLoggedIn = true;
    this.#errors = "";
  }

  /** Reads the output up to `marker`, which is ASCII, or until ssh ends. Returns the text before it. The rest stays in {@link output}. */
  readUntil(marker: string): Promise<{ readonly text: string; readonly isFound: boolean }> {
    const { output } = this;
    let read = Buffer.alloc(0);
    return new Promise((resolve) => {
      const onData = (chunk: Buffer) => {
        read = Buffer.concat([read.subarray(-mostText), chunk]);
        const at = read.indexOf(marker);
        if (at < 0) return;
        output.off("data", onData).pause();
        output.unshift(read.subarray(at + marker.length));
        resolve({ text: read.toString("utf8", 0, at), isFound: true });
      };
      output.on("data", onData).resume();
      void this.ended.then(() => resolve({ text: read.toString(), isFound: false }));
    });
  }

  /** Ends ssh. The remote command then reads the end of its input. */
  readonly close = (): void => {
    running.delete(this);
    process.off("exit", this.close);
    for (const signal of endingSignals) process.off(signal, this.#onSignal);
    this.#child.kill("SIGTERM");
    for (const pipe of [this.#child.stdin, this.#child.stdout, this.#child.stderr]) pipe.destroy();
  };

  /** A command that handles a signal itself keeps its connection. Otherwise the signal ends ssh, and then weft. */
  readonly #onSignal = (signal: NodeJS.Signals): void => {
    const isHandled = process.listenerCount(signal) > running.size;
    if (isHandled && this.#isLoggedIn) return;
    this.close();
    if (process.listenerCount(signal) === 0) process.kill(process.pid, signal);
  };

  /** ssh asks on the terminal by itself. But it prints requests such as "touch your security key" on standard error. */
  #showSlowLogin(): () => void {
    const { stderr, terminals } = this.#environment;
    const show = (text: string) => stderr.write(printable(text, "\r\n"));
    const timer = setTimeout(() => {
      if (!terminals().stderr) return;
      show(this.#errors);
      this.#child.stderr.on("data", show);
    }, slowLoginMs);
    return () => {
      clearTimeout(timer);
      this.#child.stderr.off("data", show);
    };
  }
}

/**
 * Starts ssh so that it ignores the terminal's signals. Ctrl-C goes to all processes in the foreground, and weft needs the connection to
 * forward it. ssh has to stay in the foreground to ask for a password. Node cannot make a child ignore a signal, but GNU's env can.
 */
function spawnSsh(args: readonly string[], env: SshEnvironment["env"]): ChildProcessWithoutNullStreams {
  const { spawn, spawnSync } = process.getBuiltinModule("node:child_process"); // the engines' plugins start sooner without it
  const ignore = "--ignore-signal=HUP,INT,QUIT";
  const canIgnore = spawnSync("env", [ignore], { env, stdio: "ignore" }).status === 0;
  return canIgnore ? spawn("env", [ignore, "ssh", ...args], { env }) : spawn("ssh", args, { env });
}
