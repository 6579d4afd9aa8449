import { eachLine, mapBatch, WeftError } from "../../core/index.ts";

/** Size limit for a response or a streamed line. The daemon may run on a less trusted host. */
const maxBytes = 256 * 1024 * 1024;

/** Throws INVALID_RESPONSE if a response or line exceeds the size limit. */
function checkLength(bytes: number, limit = maxBytes): void {
  if (bytes > limit) throw new WeftError("INVALID_RESPONSE", "the daemon's response is too large");
}

/** Reads a whole response as UTF-8. Throws INVALID_RESPONSE if it exceeds the size limit. */
export async function textOf(body: AsyncIterable<Uint8Array>): Promise<string> {
  const chunks: Uint8Array[] = [];
  let length = 0;
  for await (const chunk of body) {
    length += chunk.length;
    checkLength(length);
    chunks.push(chunk);
  }
  return Buffer.concat(chunks).toString("utf8");
}

/** Splits a UTF-8 stream into non-empty lines, without newlines. The final newline is optional. */
export async function* linesOf(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<string> {
  for await (const lines of lineBatchesOf(chunks)) yield* lines;
}

/** Like {@link linesOf}, but yields the lines of each chunk together. */
export async function* lineBatchesOf(
  chunks: AsyncIterable<Uint8Array>,
  maxLength = maxBytes,
): AsyncGenerator<readonly string[]> {
  const decoder = new TextDecoder();
  let rest = "";
  for await (const chunk of chunks) {
    // Lines can be megabytes long, so only scan the new chunk.
    const [first = "", ...others] = decoder.decode(chunk, { stream: true }).split("\n");
    const lines = [rest + first, ...others];
    rest = lines.pop() ?? "";
    checkLength(rest.length, maxLength);
    yield lines.filter((line) => line !== "");
  }
  rest += decoder.decode();
  if (rest !== "") yield [rest];
}

/** A full or partial line of container output. */
export interface LogLine {
  /** RFC 3339 with nanoseconds. */
  readonly time: string;
  readonly stream: "stdout" | "stderr";
  /** Raw output. Ends with a newline unless the line is partial. */
  readonly text: Uint8Array;
  /** Set if this is not container output, but weft's notice that log rotation discarded output here. */
  readonly isGap?: true;
}

const newline = 0x0a;
const format = /^(\S+) (stdout|stderr) ([FP])(\S*) /;

/** Parses the CRI log format. Lines may span chunks. Throws INVALID_RESPONSE on a malformed line. */
export async function* logLinesOf(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<LogLine> {
  for await (const lines of logBatchesOf(chunks)) yield* lines;
}

/** Like {@link logLinesOf}, but yields the lines of each chunk together. @internal */
export async function* logBatchesOf(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<readonly LogLine[]> {
  let rest = Buffer.alloc(0);
  for await (const chunk of chunks) {
    const text = Buffer.concat([rest, chunk]);
    yield* mapBatch(eachLine(text), parseLogLine);
    rest = text.subarray(text.lastIndexOf(newline) + 1);
    checkLength(rest.length);
  }
}

function parseLogLine(line: Buffer): LogLine {
  const [head = "", time = "", stream, part, tags] = format.exec(line.toString("latin1", 0, 80)) ?? [];
  if (stream !== "stdout" && stream !== "stderr")
    throw new WeftError("INVALID_RESPONSE", "the daemon returned an invalid log line");
  const text = line.subarray(head.length, part === "P" ? -1 : undefined);
  return tags === ":gap" ? { time, stream, text, isGap: true } : { time, stream, text };
}
