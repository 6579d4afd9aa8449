import { WeftError } from "../../core/index.ts";

/** The longest answer, and the longest line of a stream, in bytes. The daemon may be on a host that the user trusts less than this one. */
const longestBytes = 256 * 1024 * 1024;

/** Throws INVALID_RESPONSE if so many bytes are too many for an answer or a line. */
export function checkLength(bytes: number): void {
  if (bytes > longestBytes) throw new WeftError("INVALID_RESPONSE", "the daemon's answer has no end");
}

/** Yields the lines of a UTF-8 stream without line ends. Skips empty lines. The last line needs no line end. */
export async function* linesOf(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<string> {
  const decoder = new TextDecoder();
  let rest = "";
  for await (const chunk of chunks) {
    // A line may have megabytes, so only the new chunk is searched.
    const [first = "", ...others] = decoder.decode(chunk, { stream: true }).split("\n");
    const lines = [rest + first, ...others];
    rest = lines.pop() ?? "";
    checkLength(rest.length);
    for (const line of lines) if (line !== "") yield line;
  }
  rest += decoder.decode();
  if (rest !== "") yield rest;
}

/** A line of a command's output, or a piece of a line. */
export interface LogLine {
  /** RFC 3339 with nanoseconds. */
  readonly time: string;
  readonly stream: "stdout" | "stderr";
  /** The output as written. Ends with a newline, unless the next piece continues the line. */
  readonly text: Uint8Array;
}

const newline = 0x0a;
const format = /^(\S+) (stdout|stderr) ([FP])\S* /;

/** Parses the CRI's log format. Chunks may end anywhere in a line. Throws INVALID_RESPONSE for an invalid line. */
export async function* logLinesOf(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<LogLine> {
  let rest = Buffer.alloc(0);
  for await (const chunk of chunks) {
    const text = Buffer.concat([rest, chunk]);
    let from = 0;
    for (let end = text.indexOf(newline); end >= 0; end = text.indexOf(newline, from)) {
      yield lineIn(text.subarray(from, end + 1));
      from = end + 1;
    }
    rest = text.subarray(from);
    checkLength(rest.length);
  }
}

function lineIn(line: Buffer): LogLine {
  const [head = "", time = "", stream, part] = format.exec(line.toString("latin1", 0, 80)) ?? [];
  if (stream !== "stdout" && stream !== "stderr")
    throw new WeftError("INVALID_RESPONSE", "the daemon answered an invalid log line");
  return { time, stream, text: line.subarray(head.length, part === "P" ? -1 : undefined) };
}
