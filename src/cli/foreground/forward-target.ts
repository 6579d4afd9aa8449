import type { Duplex } from "node:stream";
import { type Channel, WeftClient } from "../../api/client/index.ts";
import { isWeftError, WeftError } from "../../core/index.ts";
import type { CliContext } from "../framework/context.ts";
import { noSuchTask } from "./resolve-task.ts";

/** Node treats a burst of 1,000 HTTP/2 resets as an attack (CVE-2023-44487) and closes the session. */
const resetsPerChannel = 500;
const minIdDigits = 4;

/** The target of `weft port-forward`. Connections share one channel, which is reopened on failure. */
export class ForwardTarget {
  readonly #context: Pick<CliContext, "print">;
  #name: string;
  readonly #closing = new AbortController();
  readonly #client: WeftClient;
  #channel: Promise<Channel> | undefined;
  #resets = 0;
  #peer = "";
  /** Set once, so that reconnecting never switches from a service to a container with the same name. */
  #kind: "task" | "container" | undefined;

  constructor(context: Pick<CliContext, "clientOptions" | "print">, name: string) {
    this.#context = context;
    this.#name = name;
    this.#client = new WeftClient({ ...context.clientOptions, signal: this.#closing.signal });
  }

  /** Opens the channel and returns a description of the remote container. Throws API errors. */
  async open(): Promise<string> {
    this.#peer = (await this.#current()).peer;
    return this.#peer;
  }

  /** Connects to a port, failing over to another task if the current one is gone. Throws API errors. */
  async connect(port: number): Promise<Duplex> {
    const opening = this.#current();
    const channel = await opening;
    try {
      return await channel.connect(port);
    } catch (error) {
      if (isWeftError(error, "CONNECTION_FAILED")) throw error;
      if (this.#channel === opening) this.#channel = undefined;
      channel.end();
      return (await this.#current()).connect(port);
    }
  }

  /** Counts an HTTP/2 stream reset. After `resetsPerChannel` resets, new connections use a new channel. */
  recordReset(): void {
    if (++this.#resets % resetsPerChannel !== 0) return;
    this.#channel?.then(
      (channel) => channel.end(),
      () => {}, // callers awaiting the channel get the error
    );
    this.#channel = undefined;
  }

  /** Closes all connections. */
  close(): void {
    this.#closing.abort();
  }

  #current(): Promise<Channel> {
    this.#channel ??= (this.#kind === undefined ? this.#openFirst() : this.#reopen()).catch(
      (error: unknown) => {
        this.#channel = undefined;
        throw error;
      },
    );
    return this.#channel;
  }

  /** Tries tasks first, because a service name like `db` could also be a container ID prefix. */
  async #openFirst(): Promise<Channel> {
    try {
      this.#kind = "task";
      return await this.#client.taskStream(this.#name);
    } catch (taskError) {
      if (!isWeftError(taskError) || !noSuchTask.includes(taskError.code)) throw taskError;
      this.#kind = "container";
      return this.#openContainer().catch((cause: unknown) => {
        if (!isWeftError(cause, "CONTAINER_NOT_FOUND") || taskError.code === "NOT_IN_CLUSTER") throw cause;
        const message =
          taskError.code === "SERVICE_NOT_FOUND"
            ? `no such service, task or container: ${this.#name}`
            : `no such container: ${this.#name}. Service and task lookup also failed: ${taskError.message}`;
        throw new WeftError("CONTAINER_NOT_FOUND", message, { cause });
      });
    }
  }

  /** Rejects short ID prefixes, since a name like `db` could match an unrelated container's ID. */
  async #openContainer(): Promise<Channel> {
    if (/^[0-9a-f]+$/.test(this.#name)) {
      const { Name } = await this.#client.container(this.#name);
      if (Name !== this.#name && this.#name.length < minIdDigits)
        throw new WeftError("CONTAINER_NOT_FOUND", `no such container: ${this.#name}`);
      this.#name = Name;
    }
    return this.#client.containerStream(this.#name);
  }

  async #reopen(): Promise<Channel> {
    const open = this.#kind === "task" ? this.#client.taskStream : this.#client.containerStream;
    const channel = await open(this.#name);
    if (channel.peer !== this.#peer) await this.#context.print(`Now forwarding to ${channel.peer}\n`);
    this.#peer = channel.peer;
    return channel;
  }
}
