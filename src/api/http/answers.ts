import type { ServerResponse } from "node:http";
import { type ErrorCode, type ErrorKind, isWeftError, messageOf } from "../../core/index.ts";
import type { ErrorBody } from "../schema/index.ts";

/** The HTTP status for each kind of error. */
const statusOfKind = {
  InvalidParameter: 400,
  NotFound: 404,
  Conflict: 409,
  Forbidden: 403,
  Unavailable: 503,
  NotImplemented: 501,
  Internal: 500,
} as const satisfies Readonly<Record<ErrorKind, number>>;

/** Errors of the HTTP protocol itself, which have their own statuses (RFC 9110 §15.5, RFC 6585 §5). */
const statusOfCode = {
  METHOD_NOT_ALLOWED: 405,
  REQUEST_TIMEOUT: 408,
  BODY_TOO_LARGE: 413,
  UNSUPPORTED_MEDIA_TYPE: 415,
  HEADERS_TOO_LARGE: 431,
} as const satisfies Partial<Readonly<Record<ErrorCode, number>>>;

/** Returns the HTTP status for `error`; 500 when it is not a WeftError. */
export function statusOf(error: unknown) {
  if (!isWeftError(error)) return statusOfKind.Internal;
  const { code } = error;
  // The cast is needed because `in` does not narrow the type.
  return code in statusOfCode ? statusOfCode[code as keyof typeof statusOfCode] : statusOfKind[error.kind];
}

/** API clients act on containers, so errors about the underlying CNM sandbox are reported as container errors. */
const containerCodes: Readonly<Partial<Record<ErrorCode, ErrorCode>>> = {
  SANDBOX_NOT_FOUND: "CONTAINER_NOT_FOUND",
  SANDBOX_EXISTS: "CONTAINER_EXISTS",
};

/** Returns the body of the answer for `error`. Any error but a WeftError is a defect and gets the code INTERNAL. */
export function errorBody(error: unknown): ErrorBody {
  if (!isWeftError(error)) return { message: `internal error: ${messageOf(error)}`, code: "INTERNAL" };
  const { message, details } = error;
  const code = containerCodes[error.code] ?? error.code;
  return Object.keys(details).length === 0 ? { message, code } : { message, code, details };
}

/** Converts `value` to JSON. Bigints become strings. */
export function jsonText(value: unknown): string {
  try {
    return JSON.stringify(value);
  } catch (error) {
    if (!(error instanceof TypeError)) throw error;
    return JSON.stringify(value, bigintAsText); // several times slower, so only when needed
  }
}

function bigintAsText(_key: string, value: unknown): unknown {
  return typeof value === "bigint" ? value.toString() : value;
}

/** Approximate length of a list's pieces in characters. */
const pieceLength = 65_536;

/** Sends `items` as a JSON array, in pieces, no faster than the client reads. Stops when the client disconnects. */
export async function sendList(outgoing: ServerResponse, items: readonly unknown[]): Promise<void> {
  outgoing.writeHead(200, { "Content-Type": "application/json" });
  let piece = "[";
  for (const [index, item] of items.entries()) {
    piece += index === 0 ? jsonText(item) : `,${jsonText(item)}`;
    if (piece.length < pieceLength) continue;
    if (!(await send(outgoing, piece))) return;
    piece = "";
  }
  outgoing.end(`${piece}]`);
}

/** A stream that {@link begin} has started. */
export interface BegunStream<T> {
  /** All items, including the first. */
  readonly items: AsyncIterable<T>;
}

/**
 * Requests the first item of `source` and waits for it for up to `ms`. Throws the stream's error if it fails in this
 * time, while the answer can still have an error status.
 */
export async function begin<T>(source: AsyncIterable<T>, ms: number): Promise<BegunStream<T>> {
  const iterator = source[Symbol.asyncIterator]();
  const first = iterator.next();
  let timer: NodeJS.Timeout | undefined;
  const late = new Promise<void>((resolve) => {
    timer = setTimeout(resolve, ms);
  });
  try {
    await Promise.race([first, late]);
  } finally {
    clearTimeout(timer);
  }
  return { items: continued(iterator, [first]) };
}

/** Takes the first item out of `begun`, because it may have megabytes, and the stream may last for days. */
async function* continued<T>(
  iterator: AsyncIterator<T, unknown>,
  begun: Promise<IteratorResult<T, unknown>>[],
): AsyncGenerator<T> {
  try {
    for (;;) {
      const next = await (begun.pop() ?? iterator.next());
      if (next.done === true) return;
      yield next.value;
    }
  } finally {
    await iterator.return?.();
  }
}

/**
 * Sends items as lines of JSON as they come, and an empty line after `heartbeatMs` without an item. Does not end the
 * answer, because only the caller knows whether the stream is complete.
 */
export async function sendLines(
  outgoing: ServerResponse,
  { items }: BegunStream<unknown>,
  heartbeatMs: number,
): Promise<void> {
  outgoing.writeHead(200, { "Content-Type": "application/x-ndjson" });
  outgoing.flushHeaders();
  const heart = setInterval(() => {
    if (!outgoing.writableNeedDrain) outgoing.write("\n");
  }, heartbeatMs);
  try {
    for await (const item of items) {
      if (!(await sendInPieces(outgoing, `${jsonText(item)}\n`))) return;
      heart.refresh();
    }
  } finally {
    clearInterval(heart);
  }
}

/** Sends bytes as they come. Does not end the answer. */
export async function sendBytes(
  outgoing: ServerResponse,
  { items }: BegunStream<Uint8Array>,
  contentType: string,
): Promise<void> {
  outgoing.writeHead(200, { "Content-Type": contentType });
  outgoing.flushHeaders();
  for await (const chunk of items) if (!(await send(outgoing, chunk))) return;
}

/** The size of a TLS record, in bytes. A TLS connection keeps a buffer as large as its largest write, and a manager has thousands. */
const pieceBytes = 16_384;

/** Like {@link send}, but waits after each piece of a long text. No timer runs between two pieces unless the client is behind. */
async function sendInPieces(outgoing: ServerResponse, text: string): Promise<boolean> {
  if (text.length <= pieceBytes) return send(outgoing, text);
  const bytes = Buffer.from(text);
  for (let at = 0; at < bytes.length; at += pieceBytes)
    if (!(await send(outgoing, bytes.subarray(at, at + pieceBytes)))) return false;
  return true;
}

/** Resolves when more data can be sent: with true, or with false when the client has disconnected. */
function send(outgoing: ServerResponse, data: string | Uint8Array): boolean | Promise<boolean> {
  if (outgoing.destroyed) return false;
  if (outgoing.write(data)) return true;
  return new Promise((resolve) => {
    const settle = () => {
      outgoing.off("drain", settle).off("close", settle);
      resolve(!outgoing.destroyed);
    };
    outgoing.on("drain", settle).on("close", settle);
  });
}
