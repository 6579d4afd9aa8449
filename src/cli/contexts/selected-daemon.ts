import type { ClientOptions } from "../../api/client/index.ts";
import { defaultFolders, socketPath } from "../../core/index.ts";
import { UsageError } from "../failures.ts";
import { parseSshAddress, type SshAddress, sshAddressText } from "../ssh/ssh-address.ts";
import { connectCommand, SshConnection } from "../ssh/ssh-connection.ts";
import { connectionFailure } from "../ssh/ssh-failure.ts";
import { type SshEnvironment, SshProcess } from "../ssh/ssh-process.ts";
import { defaultContext, type NamedContext, readContexts } from "./context-file.ts";

/** The address of this host's usual daemon. */
export const localHost = `unix://${socketPath(defaultFolders.run)}`;

/** Reads the value of `--host`. Returns the path of a socket on this host, or another host. Throws UsageError. */
export function parseHost(host: string): string | SshAddress {
  if (host.startsWith("ssh://")) return parseSshAddress(host);
  if (!host.includes("/") && !host.endsWith(".sock"))
    throw new UsageError(
      `invalid --host ${host || '""'}: for another host, write ssh://${host || "USER@HOST"}`,
    );
  const path = host.replace(/^unix:\/\//, "");
  if (path === "")
    throw new UsageError(`invalid --host ${host}: it needs the path of a socket, as in ${localHost}`);
  if (!/^\w+:\/\//.test(path)) return path;
  throw new UsageError(
    `cannot connect to ${host}: weft's daemon has only a Unix socket, such as ${localHost}; for another host, use ssh://USER@HOST`,
  );
}

/**
 * The daemon that a command talks to, and the login by ssh that it may need. As with Docker, the first of these counts: `--host` or
 * `--context`, WEFT_HOST, WEFT_CONTEXT, and the context of `weft context use`.
 */
export class SelectedDaemon {
  /** The value of `--host`. */
  host: string | undefined;
  /** The value of `--context`. */
  context: string | undefined;
  /** True if ssh must not ask the user. */
  isBatch = false;
  readonly #environment: SshEnvironment;
  /** Kept, so that `weft context use` in another terminal does not redirect a running command. */
  #selected: NamedContext | undefined;
  #ssh: SshProcess | undefined;
  #connection: SshConnection | undefined;

  constructor(environment: SshEnvironment) {
    this.#environment = environment;
  }

  /** The name of the selected context. It may not exist. Throws INVALID_CONFIG. */
  get contextName(): string {
    const { env } = this.#environment;
    if (this.host) return defaultContext;
    if (this.context) return this.context;
    if (env.WEFT_HOST || env.WEFT_SOCKET) return defaultContext;
    return env.WEFT_CONTEXT || readContexts(env).Current;
  }

  /** The context that always exists. */
  get defaultContext(): NamedContext {
    const { WEFT_HOST, WEFT_SOCKET } = this.#environment.env; // WEFT_SOCKET is the former name
    const Host = this.host || WEFT_HOST || WEFT_SOCKET || localHost;
    return { Name: defaultContext, Host, Description: "This host, or what WEFT_HOST names" };
  }

  /** Returns a context. Throws UsageError if there is none with this name. */
  find(name: string): NamedContext {
    if (name === defaultContext) return this.defaultContext;
    const found = readContexts(this.#environment.env).Contexts.find(({ Name }) => Name === name);
    if (found !== undefined) return found;
    throw new UsageError(`context ${JSON.stringify(name)} does not exist: see weft context ls`);
  }

  /** The path of the daemon's socket on this host, or the daemon's host. Throws UsageError and INVALID_CONFIG. */
  get address(): string | SshAddress {
    if (this.host !== undefined) return parseHost(this.host);
    this.#selected ??= this.find(this.contextName);
    return parseHost(this.#selected.Host);
  }

  /** How a client reaches the daemon. Only its first request starts ssh. */
  get clientOptions(): ClientOptions {
    const { address } = this;
    if (typeof address === "string") return { socketPath: address };
    return { name: sshAddressText(address), connect: () => this.connectionTo(address).connect() };
  }

  /** Logs in at the first call. `address` is {@link address}. */
  connectionTo(address: SshAddress): SshConnection {
    this.#ssh ??= new SshProcess(address, connectCommand(address), this.#environment, this.isBatch);
    this.#connection ??= new SshConnection(this.#ssh);
    return this.#connection;
  }

  /** Throws SSH_FAILED when the ssh that runs has ended. Never returns. For a command that waits without a request. */
  async untilBroken(): Promise<never> {
    if (this.#ssh === undefined) return new Promise(() => {});
    throw connectionFailure(this.#ssh.address, await this.#ssh.ended);
  }

  /** Ends ssh, if it runs. */
  close(): void {
    this.#ssh?.close();
  }
}
