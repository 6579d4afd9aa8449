import { addAbortSignal, type Duplex } from "node:stream";
import { WeftError } from "../../core/index.ts";
import { type Call, requestOf } from "./build-request.ts";
import { Channel } from "./channel.ts";
import { ApiConnection, type ApiRequest, type DaemonAddress } from "./connection.ts";
import { lineBatchesOf, textOf } from "./lines.ts";

export type ClientOptions = DaemonAddress & {
  /** Aborts all of this client's requests and streams. The daemon still finishes changes in progress. */
  readonly signal?: AbortSignal;
};

/** Transport for the generated WeftClient, with one method per response format. */
export class BaseClient {
  readonly #connection: ApiConnection;
  readonly #signal: AbortSignal | undefined;

  constructor({ signal, ...daemon }: ClientOptions) {
    this.#connection = new ApiConnection(daemon, signal);
    this.#signal = signal;
  }

  protected async json<T>(...call: Call): Promise<T> {
    return parse(await this.text(...call));
  }

  protected async text(...call: Call): Promise<string> {
    return textOf(this.bytes(...call));
  }

  protected async *lines<T>(...call: Call): AsyncGenerator<T> {
    for await (const lines of lineBatchesOf(this.bytes(...call))) for (const line of lines) yield parse(line);
  }

  protected async *bytes(...call: Call): AsyncGenerator<Uint8Array> {
    yield* this.send(requestOf(...call));
  }

  protected async channel(...call: Call): Promise<Channel> {
    const { connection, peer } = await this.#connection.upgrade(requestOf(...call));
    return new Channel(connection, peer, this.#signal);
  }

  protected async duplex(...call: Call): Promise<Duplex> {
    const { connection } = await this.#connection.upgrade(requestOf(...call));
    return this.#signal === undefined ? connection : addAbortSignal(this.#signal, connection);
  }

  /** Yields the response body. All requests except channel upgrades go through this method. */
  protected async *send(request: ApiRequest): AsyncGenerator<Uint8Array> {
    yield* this.#connection.send(request);
  }
}

/** Parses a response body as `T`, the route's schema type. An empty body yields undefined. */
function parse<T>(text: string): T {
  try {
    // Not validated: the response comes from the user's own daemon, and loading zod would slow down CLI
    // startup.
    return (text === "" ? undefined : JSON.parse(text)) as T;
  } catch (cause) {
    throw new WeftError("INVALID_RESPONSE", "the daemon's response is not valid JSON", { cause });
  }
}
