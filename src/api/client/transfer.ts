// Carries volume archives and images over a two-way stream, between a client and a daemon or between nodes.
//
// Each side sends one message: any number of `data` frames, then `end` or `error`. A frame is a type byte, a
// 32-bit big-endian length and the payload. Only `end` means success, so a lost connection never looks like a
// complete archive. The caller closes the connection.

import type { Duplex } from "node:stream";
import { drained, type ErrorCode, isWeftError, messageOf, WeftError } from "../../core/index.ts";
import { errorOfResponse } from "./connection.ts";

export type Bytes = AsyncIterable<Uint8Array> | Iterable<Uint8Array>;

const frameTypes = { data: 0, end: 1, error: 2 } as const;
const headerBytes = 5;
const maxPayloadBytes = 64 * 1024;

/** Sends `input` and yields the response. Throws RESPONSE_LOST, the peer's error, or the error of `input`. */
export async function* transfer(connection: Duplex, input: Bytes): AsyncIterable<Uint8Array> {
  let inputError: unknown;
  send(connection, input).catch((error: unknown) => {
    inputError = error;
    connection.destroy();
  });
  using cleanup = new DisposableStack();
  cleanup.defer(() => connection.destroy());
  try {
    yield* receive(connection);
  } catch (error) {
    throw inputError ?? error;
  }
}

/** Responds to {@link transfer}. `signal` aborts when the connection closes. Never rejects. */
export async function serveTransfer(
  connection: Duplex,
  respond: (input: Bytes, signal: AbortSignal) => Bytes,
): Promise<void> {
  const closed = new AbortController();
  connection.once("close", () => closed.abort());
  try {
    await send(connection, respond(receive(connection), closed.signal));
  } catch (error) {
    await sendError(connection, error, "VOLUME_COPY_FAILED");
  }
  connection.resume(); // unread input would hide the caller's disconnect
}

/** Ends a message with an error. `code` applies unless it is a WeftError. */
export function sendError(connection: Duplex, error: unknown, code: ErrorCode): Promise<void> {
  const body = { code: isWeftError(error) ? error.code : code, message: messageOf(error) };
  return writeFrame(connection, "error", Buffer.from(JSON.stringify(body)));
}

/** Sends one message. Stops early if the connection closes, which {@link receive} reports. */
export async function send(connection: Duplex, chunks: Bytes): Promise<void> {
  for await (const chunk of chunks) {
    if (connection.destroyed) return;
    for (let at = 0; at < chunk.length; at += maxPayloadBytes)
      await writeFrame(connection, "data", chunk.subarray(at, at + maxPayloadBytes));
  }
  await writeFrame(connection, "end", Buffer.alloc(0));
}

async function writeFrame(connection: Duplex, type: keyof typeof frameTypes, payload: Uint8Array) {
  const header = Buffer.alloc(headerBytes);
  header.writeUInt8(frameTypes[type]);
  header.writeUInt32BE(payload.length, 1);
  connection.cork();
  connection.write(header);
  const hasRoom = connection.write(payload);
  connection.uncork();
  if (!hasRoom) await drained(connection);
}

/** Yields one message, and leaves any later ones unread. Throws RESPONSE_LOST or the peer's error. */
export async function* receive(connection: Duplex) {
  let pending: Buffer = Buffer.alloc(0);
  let missingDataBytes = 0; // data is passed on as it arrives, because reassembling frames would copy it all
  for await (const chunk of chunksOf(connection)) {
    const data = chunk.subarray(0, missingDataBytes);
    missingDataBytes -= data.length;
    if (data.length > 0) yield data;
    pending = pending.length === 0 ? chunk.subarray(data.length) : Buffer.concat([pending, chunk]);
    while (pending.length >= headerBytes) {
      const [type, length] = [pending.readUInt8(), pending.readUInt32BE(1)];
      if (type > frameTypes.error || length > maxPayloadBytes)
        throw new WeftError("INVALID_RESPONSE", "received an invalid frame");
      if (type !== frameTypes.data && pending.length < headerBytes + length) break;
      const payload = pending.subarray(headerBytes, headerBytes + length);
      missingDataBytes = length - payload.length;
      pending = pending.subarray(headerBytes + length);
      if (type === frameTypes.end) return connection.unshift(pending);
      if (type === frameTypes.error) throw errorOfResponse(500, payload.toString());
      yield payload;
    }
  }
}

/** Yields incoming bytes, and throws RESPONSE_LOST no matter how the connection closes. */
async function* chunksOf(connection: Duplex): AsyncIterable<Buffer> {
  let cause: unknown;
  try {
    yield* connection.iterator({ destroyOnReturn: false });
  } catch (error) {
    cause = error;
  }
  throw new WeftError("RESPONSE_LOST", "the connection closed before the transfer finished", { cause });
}
