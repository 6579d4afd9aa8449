// Every engine stores output in pieces: conmon writes one per read from the container's pipe, and Docker one
// per 16 KiB. A piece can end inside a character, and pieces of stdout and stderr can alternate.

import { StringDecoder } from "node:string_decoder";
import type { LogPiece } from "../../api/index.ts";
import { type LogLine, maxLineLength } from "../model/protocol.ts";

export type OutputLine = Omit<LogLine, "Task">;

/**
 * Joins batches of pieces into batches of lines, without their LF or CR LF. A line has the time of its last piece, and is split if
 * it exceeds {@link maxLineLength}. A last line without a newline is included only if `isFinal`, because a
 * running container may be in the middle of writing it.
 */
export async function* wholeLines(
  batches: AsyncIterable<readonly LogPiece[]>,
  isFinal = true,
): AsyncGenerator<readonly OutputLine[]> {
  const decoders = { stdout: new StringDecoder(), stderr: new StringDecoder() };
  const unfinished = new Map<LogPiece["stream"], OutputLine>();
  function* linesEndingIn({ time: Time, stream: Stream, text, isGap }: LogPiece): Generator<OutputLine> {
    if (isGap) unfinished.clear(); // their ends are lost
    const isComplete = text.at(-1) === 0x0a;
    let Text = (unfinished.get(Stream)?.Text ?? "") + decoders[Stream].write(text);
    if (isComplete) Text = Text.slice(0, Text.endsWith("\r\n") ? -2 : -1);
    while (Text.length > maxLineLength) {
      const head = Text.slice(0, maxLineLength).replace(/[\ud800-\udbff]$/, ""); // keeps surrogate pairs whole
      yield { Time, Stream, Text: head };
      Text = Text.slice(head.length);
    }
    unfinished.delete(Stream);
    if (isComplete) yield { Time, Stream, Text };
    else unfinished.set(Stream, { Time, Stream, Text });
  }
  for await (const pieces of batches) yield pieces.values().flatMap(linesEndingIn).toArray();
  if (isFinal) yield [...unfinished.values()];
}
