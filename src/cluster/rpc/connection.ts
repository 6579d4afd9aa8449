// Multiplexes concurrent calls and byte streams over one connection, in both directions. Each frame is a type
// (1 byte), a call ID (4 bytes), a payload length (4 bytes) and the payload. The response to a request is a
// result or an error, or is accepted as a stream that keeps its ID. Abandoning a call leaves the connection
// open, so a timeout never costs a handshake.
//
// HTTP/2 does not fit: only its client can make requests, and node:http2 can throw uncatchable errors when it
// takes over a nested TLS socket.

import type { Duplex, Writable } from "node:stream";
import * as z from "zod";
import { errorBody, errorOfResponse } from "../../api/index.ts";
import { parseUntrustedJson, unlessAborted, WeftError } from "../../core/index.ts";
import { IdText } from "../../core/store/index.ts";
import { boundedWriter } from "./bounded-writer.ts";
import { RpcStream } from "./stream.ts";

const RpcRequest = z.object({
  name: z.string().regex(/^[\w-]{1,64}$/),
  body: z.unknown().optional(),
  /** The ID of the object that the call applies to, such as a network. */
  reference: z.string().max(64).optional(),
  /** The node that a manager is calling, or whose request it is forwarding. */
  node: IdText.optional(),
  /** The caller's daemon instance ID, for clone detection. Sent with a connection's first request. */
  daemon: IdText.optional(),
  /** The caller's protocol version. Omitted for a frozen route. */
  protocol: z.int().optional(),
});
export type RpcRequest = z.infer<typeof RpcRequest>;

export type RpcReply =
  | { readonly kind: "result"; readonly value: unknown }
  | { readonly kind: "stream"; readonly serve: (stream: Duplex) => void };

/** Handles a request whose encoded size is `bytes`. Errors are sent to the caller. */
export type RpcHandler = (request: RpcRequest, bytes: number) => Promise<RpcReply>;

const frameTypes = ["request", "result", "error", "accept", "data", "credit", "end", "reset"] as const;
type FrameType = (typeof frameTypes)[number];
const headerBytes = 9;
const empty: Buffer = Buffer.alloc(0);

/** An error frame with this ID applies to the whole connection. */
const connectionId = 0;

/** Each side numbers its calls in steps of two, so IDs never collide. Only managers are trusted. */
const sides = {
  node: { firstId: 1, maxFrameBytes: 64 * 1024 * 1024 },
  manager: { firstId: 2, maxFrameBytes: 2 * 1024 * 1024 },
} as const;

interface PendingCall {
  readonly isStream: boolean;
  readonly resolve: (response: unknown) => void;
  readonly reject: (error: WeftError) => void;
}

/** One end of an authenticated connection between a node and a manager. */
export class RpcConnection {
  readonly #socket: Duplex;
  readonly #writer: Writable;
  readonly #handle: RpcHandler;
  readonly #maxFrameBytes: number;
  readonly #calls = new Map<number, PendingCall>();
  readonly #streams = new Map<number, RpcStream>();
  readonly #closed = new AbortController();
  #nextId: number;
  #unparsed: Buffer[] = [];
  /** How many more bytes the frame in {@link #unparsed} needs, if positive. */
  #missingBytes = 0;
  #isDraining = false;

  constructor(socket: Duplex, side: keyof typeof sides, handle: RpcHandler) {
    this.#socket = socket;
    this.#writer = boundedWriter(socket).on("error", (cause) => this.destroy(cause));
    this.#handle = handle;
    this.#nextId = sides[side].firstId;
    this.#maxFrameBytes = sides[side].maxFrameBytes;
    socket.on("data", (chunk: Buffer) => this.#receive(chunk));
    socket.on("error", (cause) => this.destroy(cause));
    socket.on("end", () => this.destroy());
    socket.on("close", () => this.destroy());
    if (socket.destroyed) this.destroy();
  }

  /** Aborts when the connection closes. Its reason is a WeftError. */
  get closed(): AbortSignal {
    return this.#closed.signal;
  }

  /** Returns a call's unvalidated result. Throws the peer's error, RESPONSE_LOST or `signal.reason`. */
  call(request: RpcRequest, signal: AbortSignal): Promise<unknown> {
    return this.#request(request, false, signal);
  }

  /** Opens a stream. `signal` only applies until the peer accepts it. Throws like {@link call}. */
  open(request: RpcRequest, signal: AbortSignal): Promise<Duplex> {
    return this.#request(request, true, signal) as Promise<Duplex>; // #dispatch() checks the reply's type
  }

  /** Closes the connection once its calls and streams have finished and all frames are written. */
  drain(): void {
    this.#isDraining = true;
    if (this.closed.aborted || this.#calls.size > 0 || this.#streams.size > 0) return;
    this.#fail(connectionLost());
    this.#writer.end(() => this.#socket.destroy());
  }

  /** Fails all of the peer's calls with `error` and stops reading. Call {@link destroy} soon afterward. */
  refuse(error: unknown): void {
    this.#send("error", connectionId, encode(errorBody(error)));
    this.#fail(connectionLost(error));
    this.#socket.pause();
  }

  /** Closes the connection immediately. Calls and streams fail with RESPONSE_LOST. */
  destroy(cause?: unknown): void {
    this.#fail(connectionLost(cause));
    this.#socket.destroy();
  }

  async #request(request: RpcRequest, isStream: boolean, signal: AbortSignal): Promise<unknown> {
    this.closed.throwIfAborted();
    signal.throwIfAborted();
    const id = this.#nextId;
    this.#nextId += 2;
    try {
      const reply = new Promise((resolve, reject) => this.#calls.set(id, { isStream, resolve, reject }));
      this.#send("request", id, encode(request));
      return await unlessAborted(signal, reply);
    } catch (error) {
      this.#streams.get(id)?.destroy();
      throw error;
    } finally {
      this.#calls.delete(id);
      if (this.#isDraining) this.drain();
    }
  }

  async #respond(id: number, request: RpcRequest, bytes: number): Promise<void> {
    try {
      const reply = await this.#handle(request, bytes);
      if (reply.kind === "result") return this.#send("result", id, encode(reply.value));
      this.#send("accept", id);
      reply.serve(this.#addStream(id));
    } catch (error) {
      this.#send("error", id, encode(errorBody(error)));
      this.#streams.get(id)?.destroy();
    }
  }

  #receive(chunk: Buffer): void {
    this.#unparsed.push(chunk);
    this.#missingBytes -= chunk.length;
    if (this.#missingBytes > 0) return; // TLS splits a large frame into records, so join them only once
    let bytes = this.#unparsed.length === 1 ? chunk : Buffer.concat(this.#unparsed);
    try {
      while (bytes.length >= headerBytes && !this.closed.aborted) {
        const type = frameTypes[bytes.readUInt8(0)];
        const end = headerBytes + bytes.readUInt32BE(5);
        if (type === undefined || end > this.#maxFrameBytes) throw new RangeError("invalid frame header");
        this.#missingBytes = end - bytes.length;
        if (this.#missingBytes > 0) break;
        this.#dispatch(type, bytes.readUInt32BE(1), bytes.subarray(headerBytes, end));
        bytes = bytes.subarray(end);
      }
      this.#unparsed = bytes.length === 0 ? [] : [bytes];
    } catch {
      this.destroy(new Error("the peer sent an invalid frame")); // a parse error could quote secrets
    }
  }

  /** Handles one frame. Throws if it is malformed. */
  #dispatch(type: FrameType, id: number, payload: Buffer): void {
    const call = this.#calls.get(id);
    switch (type) {
      case "request":
        void this.#respond(id, RpcRequest.parse(decode(payload)), payload.length);
        break;
      case "result":
        if (call?.isStream === false) call.resolve(decode(payload));
        break;
      case "accept":
        if (call?.isStream) call.resolve(this.#addStream(id));
        else this.#send("reset", id); // the caller gave up
        break;
      case "error": {
        const error = errorOfResponse(500, payload.toString());
        call?.reject(error);
        if (id !== connectionId) break;
        this.#fail(error);
        this.#socket.destroy();
        break;
      }
      default:
        this.#streams.get(id)?.receive(type, payload);
    }
  }

  #addStream(id: number): RpcStream {
    this.#streams.get(id)?.destroy(); // a faulty peer reused the ID
    const stream = new RpcStream((type, payload) => this.#send(type, id, payload));
    this.#streams.set(id, stream);
    stream.once("close", () => {
      if (this.#streams.get(id) === stream) this.#streams.delete(id);
      if (this.#isDraining) this.drain();
    });
    if (this.closed.aborted) stream.abort(this.closed.reason);
    return stream;
  }

  #send(type: FrameType, id: number, payload = empty): void {
    if (this.closed.aborted) return;
    const header = Buffer.allocUnsafe(headerBytes);
    header.writeUInt8(frameTypes.indexOf(type), 0);
    header.writeUInt32BE(id, 1);
    header.writeUInt32BE(payload.length, 5);
    this.#writer.cork();
    this.#writer.write(header);
    this.#writer.write(payload);
    this.#writer.uncork();
  }

  #fail(error: WeftError): void {
    if (this.closed.aborted) return;
    this.#closed.abort(error);
    for (const call of this.#calls.values()) call.reject(error);
    for (const stream of this.#streams.values()) stream.abort(error);
  }
}

function encode(value: unknown): Buffer {
  return value === undefined ? empty : Buffer.from(JSON.stringify(value));
}

function decode(payload: Buffer): unknown {
  return payload.length === 0 ? undefined : parseUntrustedJson(payload.toString());
}

function connectionLost(cause?: unknown): WeftError {
  return new WeftError(
    "RESPONSE_LOST",
    "the connection between node and manager was lost. The request may or may not have taken effect",
    { cause },
  );
}
