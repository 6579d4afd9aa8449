import { createSocket, type Socket } from "node:dgram";
import { once } from "node:events";
import { connect, type Socket as TcpSocket } from "node:net";
import { Framer } from "../../../src/network/dns/framing.ts";

/** A UDP client that can retry unanswered queries, like a stub resolver. */
export class UdpClient {
  readonly #socket: Socket;
  readonly #port: number;
  readonly #waiting: ((reply: Buffer) => void)[] = [];

  constructor(port: number) {
    this.#port = port;
    this.#socket = createSocket("udp4");
    this.#socket.on("message", (reply) => this.#waiting.shift()?.(reply));
  }

  /** Sends a message without waiting for a response. */
  send(message: Uint8Array): Promise<void> {
    return new Promise((resolve, reject) =>
      this.#socket.send(message, this.#port, "127.0.0.1", (error) =>
        error === null ? resolve() : reject(error),
      ),
    );
  }

  /** Sends `message` and returns the next response. */
  async ask(message: Uint8Array): Promise<Buffer> {
    const reply = new Promise<Buffer>((resolve) => this.#waiting.push(resolve));
    await this.send(message);
    return reply;
  }

  /** Resends `message` until a response with a matching ID arrives. */
  async askWithRetry(message: Buffer): Promise<Buffer> {
    const reply = new Promise<Buffer>((resolve) => {
      this.#socket.on("message", (got) => {
        if (got.length >= 2 && got.readUInt16BE(0) === message.readUInt16BE(0)) resolve(got);
      });
    });
    using _retry = setInterval(() => void this.send(message), 100);
    await this.send(message);
    return await reply;
  }

  async close(): Promise<void> {
    const closed = once(this.#socket, "close");
    this.#socket.close();
    await closed;
  }
}

/** Prepends the two-byte length prefix used by DNS over TCP. */
export function framed(message: Uint8Array): Buffer {
  return Buffer.concat([Buffer.of(message.length >> 8, message.length & 0xff), message]);
}

/** A TCP client that sends raw bytes and splits the response stream into DNS messages. */
export class TcpClient {
  readonly socket: TcpSocket;
  /** Resolves when the connection is closed for any reason. */
  readonly closed: Promise<void>;
  readonly #framer = new Framer(65_535);
  readonly #replies: Uint8Array[] = [];
  #notify: () => void = () => {};

  private constructor(socket: TcpSocket) {
    this.socket = socket;
    this.closed = new Promise((resolve) => socket.once("close", () => resolve()));
    socket.on("error", () => {}); // "close" follows
    socket.on("close", () => this.#notify());
    socket.on("data", (chunk: Buffer) => {
      this.#framer.push(chunk);
      for (let frame = this.#framer.next(); frame?.kind === "message"; frame = this.#framer.next()) {
        this.#replies.push(frame.message);
      }
      this.#notify();
    });
  }

  static open(port: number, allowHalfOpen = false): Promise<TcpClient> {
    return TcpClient.over(connect({ port, host: "127.0.0.1", allowHalfOpen }));
  }

  /** Wraps a socket that is still connecting. */
  static async over(socket: TcpSocket): Promise<TcpClient> {
    const client = new TcpClient(socket);
    await once(socket, "connect");
    return client;
  }

  /** Returns the next `count` responses. Rejects if the connection closes first. */
  async take(count: number): Promise<readonly Uint8Array[]> {
    while (this.#replies.length < count) {
      if (this.socket.destroyed) throw new Error(`closed after ${this.#replies.length} of ${count} answers`);
      await new Promise<void>((resolve) => {
        this.#notify = resolve;
      });
    }
    return this.#replies.splice(0, count);
  }

  async close(): Promise<void> {
    this.socket.destroy();
    await this.closed;
  }
}
