// A command picks one daemon before it sends its first request, and never switches. That is why no change can
// be sent twice: the only requests that go to several managers are the reads that check each of them. The
// same reads keep the context's list of managers current. Managers are tried one at a time, so that login
// prompts can't interleave, and no time limit applies while ssh may be waiting for the user.

import { WeftClient } from "../../api/client/index.ts";
import { isWeftError, shellQuote, unlessAborted, WeftError } from "../../core/index.ts";
import { printable } from "../messages/printable.ts";
import { controlSocketFor } from "../ssh/control-socket.ts";
import { parseSshAddress, type SshAddress } from "../ssh/ssh-address.ts";
import { hasControlMaster, type SshConfig, sshConfigOf } from "../ssh/ssh-config.ts";
import { connectCommand, SshConnection } from "../ssh/ssh-connection.ts";
import { connectionFailure } from "../ssh/ssh-failure.ts";
import { type SshEnvironment, SshProcess } from "../ssh/ssh-process.ts";
import { defaultContext, type NamedContext, updateContext } from "./context-file.ts";
import { type ClusterView, managerAddresses, withView } from "./known-cluster.ts";

export interface RemoteEnvironment extends SshEnvironment {
  readonly now: () => number;
  readonly timeout: (ms: number) => AbortSignal;
}

/** How long a manager's SSH server has to respond, in seconds. This allows for one lost SYN. */
const connectTimeout = 3;
/** How long a manager's daemon has to respond after login. */
const responseTimeoutMs = 5000;
/** How long later commands start with the manager that a command failed over to. */
const fallbackMs = 5 * 60_000;

/** The SSH connection to a context's host, or to another manager of its cluster. */
export class RemoteDaemon {
  /** Rejects with SSH_FAILED, DAEMON_UNREACHABLE, or IN_CLUSTER if the host manages another cluster. */
  readonly connection: Promise<SshConnection>;
  readonly #context: NamedContext;
  readonly #environment: RemoteEnvironment;
  readonly #isBatch: boolean;
  #host: string;
  #ssh: SshProcess | undefined;

  constructor(
    context: NamedContext,
    environment: RemoteEnvironment,
    { isBatch, mayFailOver }: { readonly isBatch: boolean; readonly mayFailOver: boolean },
  ) {
    this.#context = context;
    this.#environment = environment;
    this.#isBatch = isBatch;
    this.#host = context.Host;
    const hosts = managerAddresses(context, environment.now());
    this.connection =
      mayFailOver && hosts.length > 1 ? this.#connectToAny(hosts) : this.#connectToHost(hosts);
  }

  get address(): SshAddress {
    return parseSshAddress(this.#host);
  }

  /** Saves the daemon's managers. If the command has put it in another cluster, the context follows. */
  async refresh(): Promise<void> {
    const view = await this.#viewIfManager(await this.connection);
    if (view !== undefined) this.#save(view);
  }

  async untilDisconnected(): Promise<never> {
    await this.connection;
    throw connectionFailure(this.address, await (this.#ssh?.ended ?? new Promise<never>(() => {})));
  }

  forgetLogin(): void {
    this.#ssh?.forgetLogin();
  }

  close(): void {
    this.#ssh?.close();
  }

  async #connectToHost(managers: readonly string[]): Promise<SshConnection> {
    const connection = this.#start(sshConfigOf(this.address, this.#environment.env));
    const others = managers.filter((host) => host !== this.#host).map((host) => `-H ${shellQuote(host)}`);
    await connection.open().catch((error: unknown) => {
      if (others.length === 0 || !isWeftError(error)) throw error;
      const advice = `This command acts on one host, so it doesn't fail over. To run it on another manager, use weft ${others.join(" or ")}`;
      throw new WeftError(error.code, `${error.message}. ${advice}`, { cause: error });
    });
    const view = await this.#viewIfManager(connection);
    if (view === undefined) return connection;
    if (this.#isForeign(view)) throw this.#foreignError();
    this.#save(view);
    return connection;
  }

  async #connectToAny(hosts: readonly string[]): Promise<SshConnection> {
    const { Name, Host } = this.#context;
    const { now, stderr } = this.#environment;
    const skipped: string[] = [];
    for (const host of hosts) {
      this.#host = host;
      const outcome = await this.#connectToManager().catch((error: unknown) => {
        if (!isWeftError(error) || this.#ssh?.isClosed) throw error; // closed by Ctrl-C or the command's end
        return error;
      });
      if (outcome instanceof WeftError) {
        this.close();
        skipped.push(`${host} (${outcome.message})`);
        continue;
      }
      const hasSkipped = skipped.length > 0;
      this.#save({ ...outcome.view, ...(hasSkipped && { fallbackUntil: now() + fallbackMs }) });
      const why = hasSkipped ? `, skipping ${skipped.join("; ")}` : ` instead of ${Host}`;
      if (hasSkipped || host !== Host) stderr.write(`weft: using manager ${printable(host + why)}\n`);
      return outcome.connection;
    }
    const message = `no manager of context "${Name}" is available: ${skipped.join("; ")}`;
    throw new WeftError("DAEMON_UNREACHABLE", message);
  }

  async #connectToManager(): Promise<{ readonly connection: SshConnection; readonly view: ClusterView }> {
    const { env } = this.#environment;
    const config = sshConfigOf(this.address, env);
    // ConnectTimeout doesn't cover the user's shared connection, which needs no login. It does cover the whole login
    // to a jump host, which may prompt.
    const isShared = config.hasControlPath && hasControlMaster(this.address, env);
    const connection = this.#start(
      config,
      config.connectTimeout ?? (config.usesProxy ? undefined : connectTimeout),
    );
    await (isShared ? this.#inTime(connection.open()) : connection.open());
    const view = await this.#view(connection);
    if (this.#isForeign(view)) throw this.#foreignError();
    if (view.nodes.some(({ Self, Role }) => Self && Role !== "manager"))
      throw new WeftError("NOT_A_MANAGER", "this node was demoted");
    return { connection, view };
  }

  #start(config: SshConfig, connectTimeout?: number): SshConnection {
    const { address } = this;
    this.#ssh = new SshProcess(address, connectCommand(address), this.#environment, {
      isBatch: this.#isBatch,
      connectTimeout,
      config,
      controlSocket: controlSocketFor(config, this.#environment.env),
    });
    return new SshConnection(this.#ssh);
  }

  /** The daemon may be stopped, standalone or a worker. The command reports that, if it matters. */
  async #viewIfManager(connection: SshConnection): Promise<ClusterView | undefined> {
    if (this.#context.Name === defaultContext) return undefined; // has nowhere to save a view
    return this.#view(connection).catch((error: unknown) =>
      isWeftError(error) ? undefined : Promise.reject(error),
    );
  }

  async #view(connection: SshConnection): Promise<ClusterView> {
    const host = this.#host;
    const client = new WeftClient({ name: host, connect: () => connection.connect() });
    const nodes = await this.#inTime(client.nodes());
    // Node IDs are random, so a known one identifies the cluster. cluster() is slow while a manager is down.
    const known = this.#context.Cluster;
    const isKnown = known !== undefined && nodes.some(({ Id }) => Id in known.Managers);
    return { host, nodes, id: isKnown ? known.Id : (await this.#inTime(client.cluster())).Id };
  }

  #isForeign({ id }: ClusterView): boolean {
    return id !== (this.#context.Cluster?.Id ?? id);
  }

  #foreignError(): WeftError {
    const update = `weft context update ${this.#context.Name} --host ${shellQuote(this.#host)}`;
    const message = `${this.address.host} manages a different cluster. To switch to that one, run \`${update}\``;
    return new WeftError("IN_CLUSTER", message);
  }

  #save(view: ClusterView): void {
    updateContext(this.#environment.env, this.#context, (saved) => withView(saved, this.#context, view));
  }

  async #inTime<T>(work: Promise<T>): Promise<T> {
    const deadline = this.#environment.timeout(responseTimeoutMs);
    return unlessAborted(deadline, work).catch((error: unknown) => {
      throw deadline.aborted
        ? new WeftError("DAEMON_UNREACHABLE", `no response in ${responseTimeoutMs / 1000} s`)
        : error;
    });
  }
}
