import type { ServerResponse } from "node:http";
import {
  Batcher,
  drained,
  type ErrorCode,
  type ErrorKind,
  isOutOfSpace,
  isWeftError,
  messageOf,
  systemClock,
  WeftError,
  within,
} from "../../core/index.ts";
import type { ErrorBody } from "../schema/index.ts";

const statusOfKind = {
  InvalidParameter: 400,
  NotFound: 404,
  Conflict: 409,
  Forbidden: 403,
  Unavailable: 503,
  NotImplemented: 501,
  Internal: 500,
} as const satisfies Readonly<Record<ErrorKind, number>>;

/** HTTP protocol errors that have dedicated status codes (RFC 9110 §15.5, RFC 6585 §5). */
const statusOfCode = {
  METHOD_NOT_ALLOWED: 405,
  REQUEST_TIMEOUT: 408,
  BODY_TOO_LARGE: 413,
  UNSUPPORTED_MEDIA_TYPE: 415,
  HEADERS_TOO_LARGE: 431,
} as const satisfies Partial<Readonly<Record<ErrorCode, number>>>;

/** Any write can hit a full disk. Every other error that is not a WeftError is a bug, reported as INTERNAL. */
function asWeftError(error: unknown): WeftError {
  if (isOutOfSpace(error))
    return new WeftError("DISK_FULL", `the disk is full (${messageOf(error)}). Free up space and try again`);
  return isWeftError(error) ? error : new WeftError("INTERNAL", `internal error: ${messageOf(error)}`);
}

/** Returns the HTTP status for an error. */
export function statusOf(thrown: unknown) {
  const error = asWeftError(thrown);
  const { code } = error;
  // The cast is needed because `in` does not narrow the type.
  return code in statusOfCode ? statusOfCode[code as keyof typeof statusOfCode] : statusOfKind[error.kind];
}

/**
 * API clients act on containers, so errors about the underlying CNM sandbox are reported as container errors.
 */
const containerCodes: Readonly<Partial<Record<ErrorCode, ErrorCode>>> = {
  SANDBOX_NOT_FOUND: "CONTAINER_NOT_FOUND",
  SANDBOX_EXISTS: "CONTAINER_EXISTS",
};

/** Builds an error response body. */
export function errorBody(thrown: unknown): ErrorBody {
  const error = asWeftError(thrown);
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
    return JSON.stringify(value, bigintReplacer); // several times slower, so only when needed
  }
}

function bigintReplacer(_key: string, value: unknown): unknown {
  return typeof value === "bigint" ? value.toString() : value;
}

/** Approximate chunk size for list responses, in characters. */
const listChunkLength = 65_536;

/** Streams `items` as a JSON array, respecting backpressure. Stops if the client disconnects. */
export async function sendList(outgoing: ServerResponse, items: readonly unknown[]): Promise<void> {
  outgoing.writeHead(200, { "Content-Type": "application/json" });
  let chunk = "[";
  for (const [index, item] of items.entries()) {
    chunk += index === 0 ? jsonText(item) : `,${jsonText(item)}`;
    if (chunk.length < listChunkLength) continue;
    if (!(await send(outgoing, chunk))) return;
    chunk = "";
  }
  outgoing.end(`${chunk}]`);
}

/**
 * Waits up to `ms` for the first item of `source`, so that an early failure is thrown while the response can
 * still carry an error status.
 */
export async function prefetch<T>(source: AsyncIterable<T>, ms: number): Promise<AsyncIterable<T>> {
  const iterator = source[Symbol.asyncIterator]();
  const first = iterator.next();
  await within(systemClock, ms, first);
  return resume(iterator, [first]);
}

/** Yields the prefetched item, then the rest. `pop()` keeps a long-lived stream from retaining that item. */
async function* resume<T>(
  iterator: AsyncIterator<T, unknown>,
  prefetched: Promise<IteratorResult<T, unknown>>[],
): AsyncGenerator<T> {
  try {
    for (;;) {
      const next = await (prefetched.pop() ?? iterator.next());
      if (next.done === true) return;
      yield next.value;
    }
  } finally {
    await iterator.return?.();
  }
}

/**
 * Streams items as NDJSON, with a blank line as a heartbeat after `heartbeatMs` of inactivity. Leaves the
 * response open, because only the caller knows whether the stream completed.
 */
export async function sendLines(
  outgoing: ServerResponse,
  items: AsyncIterable<unknown>,
  heartbeatMs: number,
): Promise<void> {
  outgoing.writeHead(200, { "Content-Type": "application/x-ndjson" });
  outgoing.flushHeaders();
  using heartbeat = setInterval(() => {
    if (!outgoing.writableNeedDrain) outgoing.write("\n");
  }, heartbeatMs);
  await using lines = new Batcher<string>((batch) => {
    heartbeat.refresh();
    return send(outgoing, batch.join(""));
  });
  for await (const item of items) {
    const line = `${jsonText(item)}\n`;
    await lines.add(line, line.length);
    if (outgoing.destroyed) return;
  }
}

/** Streams raw bytes, leaving the response open. */
export async function sendBytes(
  outgoing: ServerResponse,
  items: AsyncIterable<Uint8Array>,
  contentType: string,
): Promise<void> {
  outgoing.writeHead(200, { "Content-Type": contentType });
  outgoing.flushHeaders();
  for await (const chunk of items) if (!(await send(outgoing, chunk))) return;
}

/** Writes data and waits for it to drain. Returns false if the client has disconnected. */
async function send(outgoing: ServerResponse, data: string | Uint8Array): Promise<boolean> {
  if (!outgoing.destroyed && !outgoing.write(data)) await drained(outgoing);
  return !outgoing.destroyed;
}
