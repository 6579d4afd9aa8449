import type { ChildProcessWithoutNullStreams } from "node:child_process";
import type { Readable, Writable } from "node:stream";
import { printable } from "../text/printable.ts";
import { destinationOf, portOptionOf, type SshAddress } from "./ssh-address.ts";
import { sshConfigOf } from "./ssh-config.ts";
import { asksUser, loginFailure, type SshEnd } from "./ssh-failure.ts";

/** What ssh needs of weft's process. */
export interface SshEnvironment {
  readonly env: Readonly<Record<string, string | undefined>>;
  readonly stderr: Writable;
  readonly terminals: () => { readonly stderr: boolean };
  readonly hasTerminal?: () => boolean;
}

/** All else is left to the user's configuration, above all the check of host keys. */
const sshOptions = [
  "RequestTTY=no", // a terminal would change the bytes
  "RemoteCommand=none",
  "ClearAllForwardings=yes", // the user's own session may hold these ports
  "ForwardAgent=no", // a compromised host could log in elsewhere with the user's keys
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

/** One start of ssh. */
interface Attempt {
  /** Whether ssh gets a session of its own. It then gets no Ctrl-C, and cannot ask on the terminal. */
  readonly isDetached: boolean;
  /** Whether ssh fails where it would ask the user. */
  readonly isBatch: boolean;
  readonly options?: readonly string[];
}

/**
 * Returns how to start ssh: the second attempt follows if the first one needs the user. Ctrl-C goes to all processes in the terminal's
 * foreground, and weft needs the connection to forward it. So ssh stays in the foreground only if it may have to ask.
 */
function attemptsFor(
  address: SshAddress,
  { env, hasTerminal }: SshEnvironment,
  isBatch: boolean,
): readonly [Attempt, Attempt?] {
  const inForeground = { isDetached: false, isBatch };
  if (process.platform === "win32") return [inForeground];
  if (isBatch || hasTerminal?.() !== true) return [{ isDetached: true, isBatch }];
  const { usesProxy, sharesUntilEnd } = sshConfigOf(address, env);
  const options = sharesUntilEnd ? ["-o", "ControlMaster=no"] : [];
  // The ssh for a jump host gets no BatchMode. Without a terminal it would send empty passwords, and the host might lock the user out.
  if (usesProxy) return [{ ...inForeground, options }];
  return [
    { isDetached: true, isBatch: true, options },
    { ...inForeground, options },
  ];
}

/** The user's ssh program, which runs one command on a host. It ends with this process at the latest. */
export class SshProcess {
  readonly address: SshAddress;
  readonly #command: string;
  readonly #environment: SshEnvironment;
  readonly #secondAttempt: Attempt | undefined;
  #child: ChildProcessWithoutNullStreams;
  #ended: Promise<SshEnd>;
  #errors = "";
  #isLoggedIn = false;

  /** The host's shell reads `command`. With `isBatch`, ssh fails where it would ask the user. */
  constructor(address: SshAddress, command: string, environment: SshEnvironment, isBatch = false) {
    const [first, second] = attemptsFor(address, environment, isBatch);
    this.address = address;
    this.#command = command;
    this.#environment = environment;
    this.#secondAttempt = second;
    // Before ssh starts, or a signal could leave it behind. Before other listeners too, because one may remove itself.
    for (const signal of endingSignals) process.prependListener(signal, this.#onSignal);
    [this.#child, this.#ended] = this.#start(first);
    running.add(this);
    process.on("exit", this.close);
  }

  /** Never rejects. Read it after {@link login}, which may start ssh again. */
  get ended(): Promise<SshEnd> {
    return this.#ended;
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
    const untilGreeted = () => this.readUntil(greeting).finally(this.#showSlowLogin());
    let read = await untilGreeted();
    if (
      !read.isFound &&
      this.#secondAttempt !== undefined &&
      asksUser(await this.ended) &&
      running.has(this)
    ) {
      [this.#child, this.#ended] = this.#start(this.#secondAttempt);
      read = await untilGreeted();
    }
    if (!read.isFound) throw loginFailure(this.address, await this.ended, read.text);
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

  #start({
    isDetached,
    isBatch,
    options: further = [],
  }: Attempt): [ChildProcessWithoutNullStreams, Promise<SshEnd>] {
    const { spawn } = process.getBuiltinModule("node:child_process"); // the engines' plugins start sooner without it
    const options = [
      ...sshOptions,
      ...(isBatch ? ["-o", "BatchMode=yes"] : []),
      ...portOptionOf(this.address),
    ];
    const args = [...options, ...further, "--", destinationOf(this.address), this.#command];
    const child = spawn("ssh", args, { env: this.#environment.env, detached: isDetached });
    this.#errors = "";
    child.stdin.on("error", () => {}); // `ended` has the reason
    child.stderr.setEncoding("utf8").on("data", (text: string) => {
      this.#errors = (this.#errors + text).slice(-mostText);
    });
    const ended = new Promise<SshEnd>((resolve) => {
      const end = (status: number | null) => resolve({ status: status ?? undefined, errors: this.#errors });
      child.on("error", ({ message }) => resolve({ status: 255, errors: message }));
      child.on("exit", (status) => setTimeout(end, lastErrorsMs, status).unref());
      child.on("close", end);
    });
    return [child, ended];
  }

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
