import type { ClientHttp2Session, ClientHttp2Stream } from "node:http2";
import { Duplex } from "node:stream";
import { type AttachedProcess, mergedOutput, WeftError } from "../../core/index.ts";
import { channelOptions, channelPaths, connectionWindowBytes, widenWindow } from "../channel-protocol.ts";
import type { ChannelAttach, ChannelControl, ChannelExecInput } from "../schema/index.ts";
import { errorOfAnswer } from "./connection.ts";

/** The longest answer that is no output, in bytes. The other end may be a hostile worker. */
const longestAnswer = 65_536;

/** A connection to one container. It carries one process, and any number of connections to the container's ports. */
export class Channel {
  /** What is at the other end, such as `task web.1.0123456789ab on node2`. */
  readonly peer: string;
  readonly #session: ClientHttp2Session;
  readonly #connection: Duplex;

  /** `connection` has been upgraded. `signal` closes the channel. */
  constructor(connection: Duplex, peer: string, signal?: AbortSignal) {
    this.peer = peer;
    // Loaded here, because most commands open no channel.
    const { connect } = process.getBuiltinModule("node:http2");
    const session = connect("http://weft", {
      ...channelOptions,
      createConnection: () => readingAhead(connection),
    });
    const close = () => this.close();
    signal?.addEventListener("abort", close);
    session.on("error", () => {}); // each stream fails too
    session.once("connect", () => session.destroyed || widenWindow(session));
    connection.once("close", () => signal?.removeEventListener("abort", close));
    session.once("close", close);
    this.#connection = connection;
    this.#session = session;
  }

  /** Starts another program in the container. It ends when the channel closes. Its methods throw RESPONSE_LOST and the daemon's errors. */
  exec(request: ChannelExecInput): AttachedProcess {
    return this.#process(channelPaths.exec, request);
  }

  /** Connects to the command of a sandbox. It goes on when the channel closes. Throws as {@link exec} does. */
  attach(request: ChannelAttach): AttachedProcess {
    return this.#process(channelPaths.attach, request);
  }

  /** Connects to a TCP port of the container. Throws CONNECTION_FAILED, TASK_NOT_RUNNING, CONTAINER_NOT_RUNNING and RESPONSE_LOST. */
  async connect(port: number): Promise<Duplex> {
    const stream = this.#request(`${channelPaths.port}${port}`);
    await this.#accepted(stream);
    return stream;
  }

  /** Closes the channel when its open connections have ended. */
  end(): void {
    this.#session.close();
  }

  /** Closes the channel at once. */
  close(): void {
    this.#session.destroy();
    this.#connection.destroy(); // the session would first wait until the other end has taken all
  }

  #process(path: string, request: ChannelExecInput | ChannelAttach): AttachedProcess {
    const stdio = this.#request(channelPaths.stdio);
    const stderr = this.#request(channelPaths.stderr).end();
    const control = this.#request(path);
    const send = (message: typeof request | ChannelControl) =>
      void control.write(`${JSON.stringify(message)}\n`);
    send(request);
    const status = this.#exitStatus(control);
    status.catch(() => {}); // a client that has left does not ask for it
    const lost = () => this.#lost();
    let hasLeft = false;
    return {
      input: stdio,
      async *output() {
        try {
          yield* mergedOutput(stdio, stderr);
        } catch {
          if (!hasLeft) throw lost();
        }
      },
      exitStatus: () => status,
      resize: (Size) => send({ Size }),
      kill: (Signal) => send({ Signal }),
      leave: () => {
        hasLeft = true;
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

  /** Resolves when the answer has begun with status 200. Throws the error that the daemon has answered. */
  async #accepted(stream: ClientHttp2Stream): Promise<void> {
    const status = await new Promise<number>((resolve, reject) => {
      stream.once("response", (headers) => resolve(headers[":status"] ?? 0));
      stream.once("close", () => reject(this.#lost()));
    });
    if (status === 200) return;
    const text = await this.#text(stream);
    stream.end();
    throw errorOfAnswer(status, text);
  }

  #text(stream: ClientHttp2Stream): Promise<string> {
    let text = "";
    return new Promise((resolve, reject) => {
      stream.setEncoding("utf8").on("data", (chunk) => {
        text += chunk;
        if (text.length <= longestAnswer) return;
        reject(this.#invalid());
        stream.destroy();
      });
      stream.once("end", () => resolve(text)).once("close", () => reject(this.#lost()));
    });
  }

  #lost(): WeftError {
    return new WeftError(
      "RESPONSE_LOST",
      `the connection to ${this.peer} broke: a daemon on the way has ended, or does not answer`,
    );
  }

  #invalid(): WeftError {
    return new WeftError(
      "INVALID_RESPONSE",
      `cannot read the answer of ${this.peer}: its daemon may have another version of weft`,
    );
  }
}

/**
 * Returns the same connection with room for all that the other end may send. Node's HTTP/2 reads nothing while it waits for a write.
 * Without this room, two ends that both send much would wait for each other for ever.
 */
function readingAhead(connection: Duplex): Duplex {
  const ahead = new Duplex({
    readableHighWaterMark: 2 * connectionWindowBytes,
    read: () => connection.resume(),
    // After an error, the connection closes.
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
