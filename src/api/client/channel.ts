import type { ClientHttp2Session, ClientHttp2Stream } from "node:http2";
import { Duplex } from "node:stream";
import { type AttachedProcess, mergedOutput, WeftError } from "../../core/index.ts";
import { channelOptions, channelPaths, connectionWindowBytes, widenWindow } from "../channel-protocol.ts";
import type { ChannelAttach, ChannelControl, ChannelExecInput } from "../schema/index.ts";
import { errorOfResponse } from "./connection.ts";

/** Size limit for responses other than process output. The peer may be a malicious worker. */
const maxResponseBytes = 65_536;

/** A connection to one container, multiplexing one process and any number of forwarded ports. */
export class Channel {
  /** Describes the remote container, such as `task web.1.0123456789ab on node2`. */
  readonly peer: string;
  readonly #session: ClientHttp2Session;
  readonly #connection: Duplex;

  /** `connection` must already be upgraded. Aborting `signal` closes the channel. */
  constructor(connection: Duplex, peer: string, signal?: AbortSignal) {
    this.peer = peer;
    // Loaded lazily, because most commands never open a channel.
    const { connect } = process.getBuiltinModule("node:http2");
    const session = connect("http://weft", {
      ...channelOptions,
      createConnection: () => withReadAhead(connection),
    });
    const close = () => this.close();
    signal?.addEventListener("abort", close);
    session.on("error", () => {}); // streams report the error
    session.once("connect", () => session.destroyed || widenWindow(session));
    connection.once("close", () => signal?.removeEventListener("abort", close));
    session.once("close", close);
    this.#connection = connection;
    this.#session = session;
  }

  /**
   * Runs an additional process in the container, until the process exits or the channel closes. Methods of
   * the returned object throw RESPONSE_LOST or the daemon's error.
   */
  exec(request: ChannelExecInput): AttachedProcess {
    return this.#process(channelPaths.exec, request);
  }

  /** Attaches to the container's main process, which outlives the channel. Throws like {@link exec}. */
  attach(request: ChannelAttach): AttachedProcess {
    return this.#process(channelPaths.attach, request);
  }

  /**
   * Connects to a TCP port of the container. Throws CONNECTION_FAILED, TASK_NOT_RUNNING,
   * CONTAINER_NOT_RUNNING and RESPONSE_LOST.
   */
  async connect(port: number): Promise<Duplex> {
    const stream = this.#request(`${channelPaths.port}${port}`);
    await this.#accepted(stream);
    return stream;
  }

  /** Closes the channel gracefully, after its open streams finish. */
  end(): void {
    this.#session.close();
  }

  /** Closes the channel immediately. */
  close(): void {
    this.#session.destroy();
    this.#connection.destroy(); // the session would wait for the peer to drain pending writes
  }

  #process(path: string, request: ChannelExecInput | ChannelAttach): AttachedProcess {
    const stdio = this.#request(channelPaths.stdio);
    const stderr = this.#request(channelPaths.stderr).end();
    const control = this.#request(path);
    const send = (message: typeof request | ChannelControl) =>
      void control.write(`${JSON.stringify(message)}\n`);
    send(request);
    const status = this.#exitStatus(control);
    status.catch(() => {}); // never awaited if the client detaches
    const lost = () => this.#lost();
    let detached = false;
    return {
      input: stdio,
      async *output() {
        try {
          yield* mergedOutput(stdio, stderr);
        } catch {
          if (!detached) throw lost();
        }
      },
      exitStatus: () => status,
      resize: (Size) => send({ Size }),
      kill: (Signal) => send({ Signal }),
      detach: () => {
        detached = true;
        this.close();
      },
    };
  }

  async #exitStatus(control: ClientHttp2Stream): Promise<number | null> {
    await this.#accepted(control);
    const text = await this.#text(control);
    const [, status] = /^\{"StatusCode":(\d{1,3}|null)\}$/.exec(text) ?? [];
    if (status === undefined) throw text === "" ? this.#lost() : this.#invalid();
    return status === "null" ? null : Math.min(Number(status), 255);
  }

  #request(path: string): ClientHttp2Stream {
    if (this.#session.closed || this.#session.destroyed) throw this.#lost();
    return this.#session.request({ ":method": "POST", ":path": path }).on("error", () => {}); // `close` follows
  }

  /** Resolves on a 200 response header. Otherwise throws the error that the daemon returned. */
  async #accepted(stream: ClientHttp2Stream): Promise<void> {
    const status = await new Promise<number>((resolve, reject) => {
      stream.once("response", (headers) => resolve(headers[":status"] ?? 0));
      stream.once("close", () => reject(this.#lost()));
    });
    if (status === 200) return;
    const text = await this.#text(stream);
    stream.end();
    throw errorOfResponse(status, text);
  }

  #text(stream: ClientHttp2Stream): Promise<string> {
    let text = "";
    return new Promise((resolve, reject) => {
      stream.setEncoding("utf8").on("data", (chunk) => {
        text += chunk;
        if (text.length <= maxResponseBytes) return;
        reject(this.#invalid());
        stream.destroy();
      });
      stream.once("end", () => resolve(text)).once("close", () => reject(this.#lost()));
    });
  }

  #lost(): WeftError {
    return new WeftError(
      "RESPONSE_LOST",
      `lost connection to ${this.peer}: a daemon handling the connection stopped or is not responding`,
    );
  }

  #invalid(): WeftError {
    return new WeftError(
      "INVALID_RESPONSE",
      `invalid response from ${this.peer}. Its daemon may be running a different version of weft`,
    );
  }
}

/**
 * Wraps the connection in a read buffer large enough for everything the peer may have in flight. Node's
 * HTTP/2 stops reading while a write is pending, so heavy traffic in both directions would otherwise
 * deadlock.
 */
function withReadAhead(connection: Duplex): Duplex {
  const ahead = new Duplex({
    readableHighWaterMark: 2 * connectionWindowBytes,
    read: () => connection.resume(),
    // Write errors can be ignored here because they close the connection.
    writev: (chunks, done) => connection.write(Buffer.concat(chunks.map(({ chunk }) => chunk)), () => done()),
    final: (done) => connection.end(() => done()),
    destroy: (error, done) => {
      connection.destroy();
      done(error);
    },
  });
  connection.on("data", (chunk) => ahead.push(chunk) || connection.pause());
  for (const event of ["end", "close"]) connection.once(event, () => ahead.destroy());
  return ahead;
}
