import { WeftError } from "../../core/index.ts";
import { Channel } from "./channel.ts";
import { type ApiRequest, Connection, type DaemonAddress } from "./connection.ts";
import { checkLength, linesOf } from "./lines.ts";
import { type Call, requestOf } from "./request-of.ts";

/** The options of a client. */
export type ClientOptions = DaemonAddress & {
  /** Keep connections open for later GET requests. Off by default, because a command sends one request and ends. */
  readonly keepAlive?: boolean;
  /** Aborts all requests and streams of this client. The daemon still completes the changes that it has begun. */
  readonly signal?: AbortSignal;
};

/** Sends the requests of the generated WeftClient. It has a method for each form of an answer. */
export class BaseClient {
  readonly #connection: Connection;
  readonly #signal: AbortSignal | undefined;

  constructor({ keepAlive = false, signal, ...daemon }: ClientOptions) {
    this.#connection = new Connection(daemon, keepAlive);
    this.#signal = signal;
  }

  /** Closes the kept connections. Only needed with `keepAlive`. */
  close(): void {
    this.#connection.close();
  }

  protected async json<T>(...call: Call): Promise<T> {
    return parse(await this.text(...call));
  }

  protected async text(...call: Call): Promise<string> {
    const chunks: Uint8Array[] = [];
    let length = 0;
    for await (const chunk of this.bytes(...call)) {
      length += chunk.length;
      checkLength(length);
      chunks.push(chunk);
    }
    return Buffer.concat(chunks).toString("utf8");
  }

  protected async *lines<T>(...call: Call): AsyncGenerator<T> {
    for await (const line of linesOf(this.bytes(...call))) yield parse(line);
  }

  protected async *bytes(...call: Call): AsyncGenerator<Uint8Array> {
    yield* this.send(requestOf(...call));
  }

  protected async channel(...call: Call): Promise<Channel> {
    const { connection, peer } = await this.#connection.upgrade(requestOf(...call), this.#signal);
    return new Channel(connection, peer, this.#signal);
  }

  /** Yields the body of the answer. Every request but that for a channel passes here. */
  protected async *send(request: ApiRequest): AsyncGenerator<Uint8Array> {
    const answer = await this.#connection.send(request, this.#signal);
    yield* this.#connection.chunks(answer, this.#signal);
  }
}

/** Parses an answer as `T`, the type of the route's schema. An empty answer is undefined. */
function parse<T>(text: string): T {
  try {
    // The answer comes from the user's own daemon. A check would load zod, which slows the start of every command.
    return (text === "" ? undefined : JSON.parse(text)) as T;
  } catch (cause) {
    throw new WeftError("INVALID_RESPONSE", "the daemon's answer is not valid JSON", { cause });
  }
}
