import type { ClientOptions } from "../../api/client/index.ts";
import { defaultDirs, socketPath } from "../../core/index.ts";
import { UsageError } from "../messages/failures.ts";
import { parseSshAddress, type SshAddress, sshAddressText } from "../ssh/ssh-address.ts";
import type { SshConnection } from "../ssh/ssh-connection.ts";
import { defaultContext, type NamedContext, readContexts } from "./context-file.ts";
import { RemoteDaemon, type RemoteEnvironment } from "./remote-daemon.ts";

/** Default address of the local daemon. */
export const localHost = `unix://${socketPath(defaultDirs.run)}`;

/** Parses `--host` into a local socket path or an SSH address. Throws UsageError. */
export function parseHost(host: string): string | SshAddress {
  if (host.startsWith("ssh://")) return parseSshAddress(host);
  if (!host.includes("/") && !host.endsWith(".sock"))
    throw new UsageError(
      `invalid --host ${host || '""'}. For a remote host, use ssh://${host || "USER@HOST"}`,
    );
  const path = host.replace(/^unix:\/\//, "");
  if (path === "")
    throw new UsageError(`invalid --host ${host}: expected a socket path, such as ${localHost}`);
  if (!/^\w+:\/\//.test(path)) return path;
  throw new UsageError(
    `cannot connect to ${host}: the daemon only listens on a Unix socket, such as ${localHost}. For a remote host, use ssh://USER@HOST`,
  );
}

/**
 * Selects the daemon for a command and owns the SSH connection, if any. Precedence follows Docker: `--host`
 * or `--context`, then WEFT_HOST, WEFT_CONTEXT, and finally `weft context use`.
 */
export class SelectedDaemon {
  /** The value of `--host`. */
  host: string | undefined;
  /** The value of `--context`. */
  context: string | undefined;
  /** Disables interactive SSH prompts. */
  isBatch = false;
  /** Whether any manager of the context's cluster can serve the command. */
  mayFailOver = false;
  readonly #environment: RemoteEnvironment;
  /** Cached so that `weft context use` in another terminal can't redirect a running command. */
  #selected: NamedContext | undefined;
  #remote: RemoteDaemon | undefined;

  constructor(environment: RemoteEnvironment) {
    this.#environment = environment;
  }

  /** Name of the selected context, which may not exist. Throws INVALID_CONFIG. */
  get contextName(): string {
    const { env } = this.#environment;
    if (this.host) return defaultContext;
    if (this.context) return this.context;
    if (env.WEFT_HOST) return defaultContext;
    return env.WEFT_CONTEXT || readContexts(env).Current;
  }

  /** Whether a flag or an environment variable takes precedence over `weft context use`. */
  get isOverridden(): boolean {
    const { env } = this.#environment;
    return Boolean(this.host || this.context || env.WEFT_HOST || env.WEFT_CONTEXT);
  }

  get defaultContext(): NamedContext {
    const Host = this.host || this.#environment.env.WEFT_HOST || localHost;
    return { Name: defaultContext, Host, Description: "Local daemon, or WEFT_HOST if set" };
  }

  /** Looks up a context by name. Throws UsageError if it doesn't exist. */
  find(name: string): NamedContext {
    if (name === defaultContext) return this.defaultContext;
    const found = readContexts(this.#environment.env).Contexts.find(({ Name }) => Name === name);
    if (found !== undefined) return found;
    throw new UsageError(`context ${JSON.stringify(name)} does not exist. See weft context ls`);
  }

  /** The selected context, as it was when the command first used it. Throws UsageError or INVALID_CONFIG. */
  get selected(): NamedContext {
    if (this.host !== undefined) return this.defaultContext;
    this.#selected ??= this.find(this.contextName);
    return this.#selected;
  }

  /** A socket path or an SSH address, which changes on failover. Throws UsageError or INVALID_CONFIG. */
  get address(): string | SshAddress {
    return this.#remote?.address ?? parseHost(this.host ?? this.selected.Host);
  }

  /** Connection options for a client. SSH is not started until the first request. */
  get clientOptions(): ClientOptions {
    const { address } = this;
    if (typeof address === "string") return { socketPath: address };
    const { Name, Cluster } = this.selected;
    // The manager isn't chosen until the first request.
    const name = this.mayFailOver && Cluster ? `a manager of context "${Name}"` : sshAddressText(address);
    return { name, connect: async () => (await this.connection()).connect() };
  }

  /** Returns the shared SSH connection to a remote daemon, opening it on first use. */
  connection(): Promise<SshConnection> {
    this.#remote ??= new RemoteDaemon(this.selected, this.#environment, this);
    return this.#remote.connection;
  }

  /** Updates the context after a command that may have changed the cluster's managers. */
  async refresh(): Promise<void> {
    await this.#remote?.refresh();
  }

  /** Rejects with SSH_FAILED when SSH exits, so idle commands notice a disconnect. Never resolves. */
  untilDisconnected(): Promise<never> {
    return this.#remote?.untilDisconnected() ?? new Promise(() => {});
  }

  /** Makes the next command log in again instead of reusing this one's SSH connection, if any. */
  forgetLogin(): void {
    this.#remote?.forgetLogin();
  }

  /** Stops the SSH process, if any. */
  close(): void {
    this.#remote?.close();
  }
}
