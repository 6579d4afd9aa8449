import { type Keyring, sealOverhead } from "./keyring.ts";
import { MalformedMessage, truncated } from "./malformed.ts";
import { messageType, wireLimits } from "./message-type.ts";
import {
  type Ack,
  decodeAck,
  decodePing,
  type Ping,
  type PushNode,
  type PushPullHead,
  readError,
  readPushNode,
  readPushPullHead,
  readUserMessageHead,
  writePushNode,
  writePushPullHead,
} from "./messages.ts";
import { MsgpackReader } from "./msgpack-reader.ts";
import { MsgpackWriter } from "./msgpack-writer.ts";

/** What each side of a push/pull sends: all nodes that it knows, and the state of its delegate. */
export interface PushPull {
  readonly join: boolean;
  readonly nodes: readonly PushNode[];
  readonly userState: Uint8Array;
}

/** A message on a stream. Each side sends one. */
export type StreamMessage =
  | { readonly kind: "pushPull"; readonly pushPull: PushPull }
  | { readonly kind: "user"; readonly message: Uint8Array }
  | { readonly kind: "ping"; readonly ping: Ping }
  | { readonly kind: "ack"; readonly ack: Ack }
  | { readonly kind: "error"; readonly error: string };

const frameHeaderBytes = 5;
/** Limit for all data of one side of a stream: the message, and 1 KiB for the headers before it. */
const maxStreamBytes = wireLimits.stream + 1024;

/** Encodes a push/pull, type byte included. */
export function encodePushPull({ join, nodes, userState }: PushPull): Buffer {
  const out = new MsgpackWriter(256 + 128 * nodes.length + userState.length).byte(messageType.pushPull);
  writePushPullHead(out, { nodes: nodes.length, userStateLength: userState.length, join });
  for (const node of nodes) writePushNode(out, node);
  return out.append(userState).written;
}

/** Encrypts a message for a stream (memberlist: net.go, rawSendMsgStream). */
export function wrapStreamMessage(keyring: Keyring | undefined, message: Uint8Array): Buffer {
  if (keyring === undefined) return Buffer.from(message);
  const frame = Buffer.allocUnsafe(frameHeaderBytes);
  frame[0] = messageType.encrypt;
  frame.writeUInt32BE(message.length + sealOverhead, 1);
  return keyring.seal(message, frame);
}

/** What a {@link StreamReader} knows after a chunk: it needs more data, has the message, or refuses the stream. */
export type StreamProgress =
  | { readonly kind: "more" }
  | { readonly kind: "message"; readonly message: StreamMessage }
  | { readonly kind: "refused"; readonly why: StreamRefusal; readonly detail: string };

type StreamRefusal = "undecryptable" | "malformed";

const more: StreamProgress = { kind: "more" };

function refused(why: StreamRefusal, detail: string): StreamProgress {
  return { kind: "refused", why, detail };
}

/**
 * Assembles the message of one side of a stream from chunks of any size. {@link wireLimits} bounds its memory. Each
 * complete node of a push/pull is decoded only once.
 */
export class StreamReader {
  readonly #keyring: Keyring | undefined;
  #bytes: Buffer = Buffer.alloc(0);
  #length = 0;
  /** Nothing is decoded before this many bytes have arrived. */
  #wanted = 1;
  #pushPull: PushPullReader | undefined;

  constructor(keyring: Keyring | undefined) {
    this.#keyring = keyring;
  }

  /** Adds the next chunk. After any result but "more", the reader must not be used again. */
  push(chunk: Uint8Array): StreamProgress {
    if (this.#length + chunk.length > maxStreamBytes)
      return refused("malformed", `the stream has more than ${maxStreamBytes} bytes`);
    this.#append(chunk);
    if (this.#length < this.#wanted) return more;
    try {
      return this.#read();
    } catch (error) {
      if (!(error instanceof MalformedMessage)) throw error;
      return refused("malformed", error.message);
    }
  }

  #append(chunk: Uint8Array): void {
    const length = this.#length + chunk.length;
    if (length > this.#bytes.length) {
      const larger = Buffer.allocUnsafe(Math.max(length, 2 * this.#bytes.length, 4096));
      this.#bytes.copy(larger, 0, 0, this.#length);
      this.#bytes = larger;
    }
    this.#bytes.set(chunk, this.#length);
    this.#length = length;
  }

  #read(): StreamProgress {
    const bytes = this.#bytes.subarray(0, this.#length);
    if (bytes[0] === messageType.encrypt) return this.#readEncrypted(bytes);
    if (this.#keyring !== undefined) return refused("undecryptable", "the stream is not encrypted");
    return this.#readPlain(bytes);
  }

  #readEncrypted(bytes: Buffer): StreamProgress {
    const keyring = this.#keyring;
    if (keyring === undefined)
      return refused("undecryptable", "the stream is encrypted, but this node has no keys");
    if (bytes.length < frameHeaderBytes) return more;
    const length = bytes.readUInt32BE(1);
    if (length > wireLimits.stream)
      return refused(
        "malformed",
        `an encrypted message of ${length} bytes: at most ${wireLimits.stream} are accepted`,
      );
    this.#wanted = frameHeaderBytes + length;
    if (bytes.length < this.#wanted) return more;
    const frame = bytes.subarray(0, frameHeaderBytes);
    const plain = keyring.open(bytes.subarray(frameHeaderBytes, this.#wanted), frame);
    if (plain === undefined) return refused("undecryptable", "no key decrypts the stream");
    return { kind: "message", message: readWhole(plain) };
  }

  /** Decodes data that is not encrypted. If it is truncated, waits for more. */
  #readPlain(bytes: Buffer): StreamProgress {
    try {
      if (bytes[0] === messageType.pushPull) {
        this.#pushPull ??= new PushPullReader();
        const pushPull = this.#pushPull.read(bytes);
        return { kind: "message", message: { kind: "pushPull", pushPull } };
      }
      return { kind: "message", message: readMessage(bytes) };
    } catch (error) {
      if (!(error instanceof MalformedMessage && error.truncated)) throw error;
      return this.#waitFor(error, bytes);
    }
  }

  /** Waits until the truncated value can be complete. Otherwise many small chunks would all cause another attempt. */
  #waitFor(error: MalformedMessage, bytes: Buffer): StreamProgress {
    this.#wanted = bytes.length + error.missing;
    if (this.#wanted > maxStreamBytes)
      throw new MalformedMessage(`message of ${this.#wanted} bytes: a stream has room for ${maxStreamBytes}`);
    return more;
  }
}

/** Decodes a push/pull while it arrives. Each complete node is decoded only once. */
class PushPullReader {
  #head: PushPullHead | undefined;
  readonly #nodes: PushNode[] = [];
  #malformed = 0;
  #at = 1;

  /** Returns the push/pull when it is complete. Until then throws a {@link MalformedMessage} that is `truncated`. */
  read(bytes: Buffer): PushPull {
    const input = new MsgpackReader(bytes, this.#at);
    if (this.#head === undefined) {
      this.#head = readPushPullHead(input);
      this.#at = input.at;
    }
    while (this.#nodes.length + this.#malformed < this.#head.nodes) {
      const node = this.#readNode(input);
      if (node !== undefined) this.#nodes.push(node);
      this.#at = input.at;
    }
    const { userStateLength, join } = this.#head;
    const missing = userStateLength - (bytes.length - this.#at);
    if (missing > 0) throw truncated(missing);
    return { join, nodes: this.#nodes, userState: bytes.subarray(this.#at, this.#at + userStateLength) };
  }

  /**
   * Reads a node. Returns undefined for a malformed node, because the message's other nodes may still be useful. Throws if
   * the message has many malformed nodes, or ends within the node.
   */
  #readNode(input: MsgpackReader): PushNode | undefined {
    try {
      const node = readPushNode(input);
      // The meta is a view of the receive buffer and would keep that buffer in memory. The other fields are too short.
      return node.meta.length > 0 ? { ...node, meta: Uint8Array.from(node.meta) } : node;
    } catch (error) {
      const isFinal = !(error instanceof MalformedMessage) || error.truncated;
      if (isFinal || this.#malformed === wireLimits.malformedParts) throw error;
      input.at = this.#at;
      input.skip();
      this.#malformed++;
      return undefined;
    }
  }
}

/** Decodes a message that is complete. Truncated data is invalid here. */
function readWhole(bytes: Buffer): StreamMessage {
  try {
    if (bytes[0] !== messageType.pushPull) return readMessage(bytes);
    return { kind: "pushPull", pushPull: new PushPullReader().read(bytes) };
  } catch (error) {
    if (!(error instanceof MalformedMessage && error.truncated)) throw error;
    throw new MalformedMessage("gossip message on a stream ends too early");
  }
}

/** Decodes a message. `bytes` begins with the type byte. */
function readMessage(bytes: Buffer): StreamMessage {
  const input = new MsgpackReader(bytes, 1);
  switch (bytes[0]) {
    case messageType.user: {
      const length = readUserMessageHead(input);
      const rest = input.rest;
      if (rest.length < length) throw truncated(length - rest.length);
      return { kind: "user", message: rest.subarray(0, length) };
    }
    case messageType.ping:
      return { kind: "ping", ping: decodePing(input) };
    case messageType.ack:
      return { kind: "ack", ack: decodeAck(input) };
    case messageType.error:
      return { kind: "error", error: readError(input) };
    default:
      throw new MalformedMessage(`gossip message on a stream has the unknown type ${bytes[0]}`);
  }
}
