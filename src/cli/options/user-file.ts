import { createReadStream, openSync, readFileSync, statSync } from "node:fs";
import type { Readable } from "node:stream";
import { getSystemErrorMap } from "node:util";
import { decodeUserText, messageOf } from "../../core/index.ts";

/** No request is larger, so no larger file is of any use. */
const maxFileBytes = 16 * 2 ** 20;
/** Parsing takes up to a hundred times a text's size in memory. */
const maxTextBytes = 2 * 2 ** 20;
/** Each read costs a trip through the thread pool. */
const readBytes = 2 ** 20;

const tooLarge = (maxBytes: number) => new Error(`it is larger than ${maxBytes / 2 ** 20} MiB`);

/** Reads a user-specified file. Errors include the path and a readable reason. */
export function readUserFile(path: string, maxBytes = maxFileBytes): Buffer {
  try {
    if (statSync(path).size > maxBytes) throw tooLarge(maxBytes);
    return readFileSync(path);
  } catch (cause) {
    throw unreadable(path, cause);
  }
}

/** Like {@link readUserFile}, for a text file. */
export function readUserText(path: string): string {
  return textOf(readUserFile(path, maxTextBytes), path);
}

/** Like {@link readUserText}, for a file that is piped to the command. */
export async function readPipedText(stdin: Readable): Promise<string> {
  const chunks: Buffer[] = [];
  let bytes = 0;
  for await (const chunk of stdin) {
    const buffer = Buffer.from(chunk);
    bytes += buffer.length;
    if (bytes > maxTextBytes) throw unreadable("stdin", tooLarge(maxTextBytes));
    chunks.push(buffer);
  }
  return textOf(Buffer.concat(chunks), "stdin");
}

/** Like {@link readUserFile}, for a file that may not fit into memory. */
export function streamUserFile(path: string): Readable {
  try {
    return createReadStream(path, { fd: openSync(path, "r"), highWaterMark: readBytes });
  } catch (cause) {
    throw unreadable(path, cause);
  }
}

function textOf(bytes: Buffer, name: string): string {
  try {
    return decodeUserText(bytes);
  } catch (cause) {
    throw unreadable(name, cause);
  }
}

function unreadable(path: string, cause: unknown): Error {
  const errno = cause instanceof Error && "errno" in cause ? Number(cause.errno) : 0;
  const [code, reason = messageOf(cause)] = getSystemErrorMap().get(errno) ?? [];
  return new Error(`cannot read ${path}: ${code === "EISDIR" ? "it is a directory" : reason}`, { cause });
}
