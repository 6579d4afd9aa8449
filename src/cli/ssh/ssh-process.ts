import type { ChildProcessWithoutNullStreams } from "node:child_process";
import { existsSync } from "node:fs";
import type { Readable, Writable } from "node:stream";
import { printable } from "../messages/printable.ts";
import { destinationOf, portOptionOf, type SshAddress } from "./ssh-address.ts";
import { retireControlMaster, type SshConfig, sshConfigOf } from "./ssh-config.ts";
import { loginFailure, needsPrompt, type SshExit } from "./ssh-failure.ts";

/** The subset of the CLI environment needed to run ssh. */
export interface SshEnvironment {
  readonly env: Readonly<Record<string, string | undefined>>;
  readonly stderr: Writable;
  readonly terminals: () => { readonly stderr: boolean };
  readonly hasTerminal?: () => boolean;
}

/** Options passed to every ssh invocation. Host key checking is left to the user's SSH config. */
const sshOptions = [
  "RequestTTY=no", // a TTY would corrupt binary data
  "RemoteCommand=none",
  "ClearAllForwardings=yes", // the user's own session may hold these ports
  "ForwardAgent=no", // a compromised host could log in elsewhere with the user's keys
  "ServerAliveInterval=15", // disconnect after three missed keepalives
].flatMap((option) => ["-o", option]);

/** Maximum amount of stdout and stderr to retain, in characters. */
const maxOutputLength = 256 * 1024;
/** After this long, assume that login is waiting for the user and start showing ssh's stderr. */
const slowLoginMs = 1500;
/** How long to drain stderr after ssh exits. A ProxyCommand may keep the pipe open. */
const stderrDrainMs = 200;

/** How long a shared connection stays open after its last command. */
const persistSeconds = 60;
/** How long a shared connection has to start a command. It outlives a reboot of the host or a change of network. */
const reuseTimeoutMs = 3000;

const exitSignals = ["SIGHUP", "SIGINT", "SIGQUIT", "SIGTERM"] as const;
/**
 * The running ssh processes. Each adds a signal listener, so any additional listeners must belong to the CLI
 * command.
 */
const running = new Set<SshProcess>();

export interface SshOptions {
  /** Fail instead of prompting. */
  readonly isBatch?: boolean;
  /** Seconds to wait for the server's first response. Authentication has no time limit. Default: 30. */
  readonly connectTimeout?: number | undefined;
  /** The host's configuration, if the caller has already read it. */
  readonly config?: SshConfig;
  /** Shares the login through this socket. The remote command may then start twice, so it must wait for input. */
  readonly controlSocket?: string | undefined;
}

/** Settings for one ssh invocation. */
interface Attempt {
  /** Run ssh in its own session. This shields it from Ctrl-C, but prevents terminal prompts. */
  readonly isDetached: boolean;
  /** Fail instead of prompting (BatchMode). */
  readonly isBatch: boolean;
  /** Use an existing control master, and fail instead of logging in. */
  readonly isReuse?: boolean;
  readonly options: readonly string[];
}

/** Returns the attempts to make, in order. */
function attemptsFor(
  address: SshAddress,
  environment: SshEnvironment,
  options: SshOptions,
): readonly [Attempt, ...Attempt[]] {
  const logins = loginAttemptsFor(address, environment, options);
  const { controlSocket } = options;
  if (controlSocket === undefined || !existsSync(controlSocket)) return logins;
  // If the master is unusable, ssh connects by itself, and might prompt while the time limit applies.
  const noLogin = ["-S", controlSocket, "-o", "ProxyCommand=false"];
  return [{ isDetached: true, isBatch: true, isReuse: true, options: noLogin }, ...logins];
}

/**
 * Returns the settings for the first login and an optional interactive retry. ssh runs detached unless it may
 * need to prompt, because Ctrl-C in the foreground would kill the connection before weft could forward the
 * signal to the remote process.
 */
function loginAttemptsFor(
  address: SshAddress,
  { env, hasTerminal }: SshEnvironment,
  { isBatch = false, config, controlSocket }: SshOptions,
): readonly [Attempt, ...Attempt[]] {
  const options =
    controlSocket === undefined
      ? []
      : ["-S", controlSocket, "-o", "ControlMaster=auto", "-o", `ControlPersist=${persistSeconds}`];
  const inForeground = { isDetached: false, isBatch, options };
  if (process.platform === "win32") return [inForeground];
  if (isBatch || hasTerminal?.() !== true) return [{ isDetached: true, isBatch, options }];
  const { usesProxy, isTransientMaster } = config ?? sshConfigOf(address, env);
  const noMaster = isTransientMaster ? ["-o", "ControlMaster=no"] : [];
  // A jump host's ssh doesn't inherit BatchMode. Without a terminal, it would send empty passwords and could
  // lock the user out. It also stays in this command's process group, where Ctrl-C would end a shared connection.
  if (usesProxy) return [{ ...inForeground, options: noMaster }];
  options.push(...noMaster);
  return [{ isDetached: true, isBatch: true, options }, inForeground];
}

/** An ssh child process running one remote command. It is killed when the CLI exits. */
export class SshProcess {
  readonly address: SshAddress;
  readonly #command: string;
  readonly #environment: SshEnvironment;
  readonly #connectTimeout: number;
  readonly #controlSocket: string | undefined;
  readonly #attempts: readonly Attempt[];
  #child: ChildProcessWithoutNullStreams;
  #ended: Promise<SshExit>;
  #errors = "";
  #isLoggedIn = false;

  /** `command` is run by the remote shell. */
  constructor(address: SshAddress, command: string, environment: SshEnvironment, options: SshOptions = {}) {
    const attempts = attemptsFor(address, environment, options);
    this.address = address;
    this.#command = command;
    this.#environment = environment;
    this.#connectTimeout = options.connectTimeout ?? 30;
    this.#controlSocket = options.controlSocket;
    this.#attempts = attempts;
    // Add the listeners before spawning, so that a signal can't orphan ssh. They must run first, because
    // other listeners may remove themselves.
    for (const signal of exitSignals) process.prependListener(signal, this.#onSignal);
    [this.#child, this.#ended] = this.#start(attempts[0]);
    running.add(this);
    process.on("exit", this.close);
  }

  /**
   * Resolves when ssh exits, and never rejects. Access it only after {@link login}, which may respawn ssh.
   */
  get ended(): Promise<SshExit> {
    return this.#ended;
  }

  /** Whether {@link close} or a signal has stopped ssh. */
  get isClosed(): boolean {
    return !running.has(this);
  }

  /** The remote command's standard input. */
  get input(): Writable {
    return this.#child.stdin;
  }

  /** The remote command's standard output. */
  get output(): Readable {
    return this.#child.stdout;
  }

  /** Waits until the remote command prints `greeting`, discarding earlier output. Throws SSH_FAILED. */
  async login(greeting: string): Promise<void> {
    for (const [index, { isReuse }] of this.#attempts.entries()) {
      using _limit = isReuse ? setTimeout(() => this.#kill(), reuseTimeoutMs) : undefined;
      const read = await this.readUntil(greeting).finally(this.#showSlowLogin());
      if (read.isFound) break;
      const exit = await this.ended;
      if (!this.isClosed) this.forgetLogin();
      const next = this.#attempts[index + 1];
      if (next === undefined || this.isClosed || !(isReuse || needsPrompt(exit)))
        throw loginFailure(this.address, exit, read.text);
      this.#kill();
      [this.#child, this.#ended] = this.#start(next);
    }
    this.#isLoggedIn = true;
    this.#errors = "";
  }

  /** Makes the next command log in again, which is how a user's new groups take effect. */
  forgetLogin(): void {
    const socket = this.#controlSocket;
    if (socket !== undefined && existsSync(socket))
      retireControlMaster(socket, this.address, this.#environment.env);
  }

  /** Returns the text before the ASCII `marker` or EOF, leaving the rest in {@link output}. */
  readUntil(marker: string): Promise<{ readonly text: string; readonly isFound: boolean }> {
    const { output } = this;
    let read = Buffer.alloc(0);
    return new Promise((resolve) => {
      const onData = (chunk: Buffer) => {
        read = Buffer.concat([read.subarray(-maxOutputLength), chunk]);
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

  /** Kills ssh. The remote command sees EOF on stdin. */
  readonly close = (): void => {
    running.delete(this);
    process.off("exit", this.close);
    for (const signal of exitSignals) process.off(signal, this.#onSignal);
    this.#kill();
  };

  /** Also closes the pipes, which a control master would keep open. */
  #kill(): void {
    this.#child.kill("SIGTERM");
    for (const pipe of [this.#child.stdin, this.#child.stdout, this.#child.stderr]) pipe.destroy();
  }

  #start({
    isDetached,
    isBatch,
    options: extra,
  }: Attempt): [ChildProcessWithoutNullStreams, Promise<SshExit>] {
    const { spawn } = process.getBuiltinModule("node:child_process"); // lazy, to keep plugin startup fast
    const options = [
      ...sshOptions,
      ...["-o", `ConnectTimeout=${this.#connectTimeout}`],
      ...(isBatch ? ["-o", "BatchMode=yes"] : []),
      ...portOptionOf(this.address),
    ];
    const args = [...options, ...extra, "--", destinationOf(this.address), this.#command];
    const child = spawn("ssh", args, { env: this.#environment.env, detached: isDetached });
    this.#errors = "";
    child.stdin.on("error", () => {}); // `ended` has the reason
    child.stderr.setEncoding("utf8").on("data", (text: string) => {
      this.#errors = (this.#errors + text).slice(-maxOutputLength);
    });
    const ended = new Promise<SshExit>((resolve) => {
      const end = (status: number | null) => resolve({ status: status ?? undefined, errors: this.#errors });
      child.on("error", ({ message }) => resolve({ status: 255, errors: message }));
      child.on("exit", (status) => setTimeout(end, stderrDrainMs, status).unref());
      child.on("close", end);
    });
    return [child, ended];
  }

  /**
   * Kills ssh and re-raises the signal. After login, does nothing if the CLI command has its own handler for
   * the signal.
   */
  readonly #onSignal = (signal: NodeJS.Signals): void => {
    const isHandled = process.listenerCount(signal) > running.size;
    if (isHandled && this.#isLoggedIn) return;
    this.close();
    if (process.listenerCount(signal) === 0) process.kill(process.pid, signal);
  };

  /** Relays ssh's stderr during a slow login, since prompts like "touch your security key" go there. */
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
