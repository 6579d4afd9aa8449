// Reads the entries of a log, in either direction. An entry is `TIME stdout|stderr F|P TEXT`.

import type { FileHandle } from "node:fs/promises";
import { eachLine } from "../../core/index.ts";

export interface LogFile {
  readonly file: FileHandle;
  /** If the preceding file is missing, the log entry that says so. */
  readonly gap: Buffer | undefined;
  /** Where to stop reading, even if the file has grown. */
  readonly size?: number;
}

/** The offset `at` in the log's file number `index`, counting from the oldest. */
export type Position = Readonly<Record<"index" | "at", number>>;

const chunkBytes = 65_536;
const newline = 0x0a;

/** Yields blocks of whole entries between two offsets. `end` is the offset after the block. */
export async function* blocksAfter(file: FileHandle, from: number, to = Number.POSITIVE_INFINITY) {
  let rest = Buffer.alloc(0);
  for (let at = from; ;) {
    const chunk = await readAt(file, at, Math.min(chunkBytes, to - at));
    if (chunk.length === 0) return;
    at += chunk.length;
    const text = Buffer.concat([rest, chunk]);
    const length = text.lastIndexOf(newline) + 1;
    rest = text.subarray(length);
    if (length > 0) yield { entries: text.subarray(0, length), end: at - rest.length };
  }
}

/** Yields whole entries backward from `from` or the log's end. Skips the blocks that `isRelevant` rejects. */
export async function* entriesBefore(
  files: readonly LogFile[],
  isRelevant: (block: Buffer) => boolean,
  from?: Position,
) {
  for (const [index, { file, size }] of [...files.entries()].slice(0, from && from.index + 1).reverse()) {
    let rest = Buffer.alloc(0);
    const last = index === from?.index ? from.at : (size ?? (await file.stat()).size);
    for (let end = last; end > 0; end -= chunkBytes) {
      const start = Math.max(0, end - chunkBytes);
      const text = Buffer.concat([await readAt(file, start, end - start), rest]);
      rest = text.subarray(0, start === 0 ? 0 : text.indexOf(newline) + 1); // may begin in the preceding chunk
      const block = text.subarray(rest.length);
      if (!isRelevant(block)) continue;
      for (const entry of [...eachLine(block)].reverse()) {
        const at = start + entry.byteOffset - text.byteOffset;
        yield { entry, ...headerOf(entry), position: { index, at } };
      }
    }
  }
}

/** Yields blocks of the entries of `stream` between two positions, with the notice of any gap. */
export async function* entriesBetween(
  files: readonly LogFile[],
  from: Position,
  to: Position,
  stream: string,
) {
  for (const [index, { file, gap }] of [...files.entries()].slice(from.index, to.index + 1)) {
    if (gap !== undefined && index > from.index) yield gap;
    const [start, end] = [index === from.index ? from.at : 0, index === to.index ? to.at : undefined];
    for await (const { entries } of blocksAfter(file, start, end))
      yield Buffer.concat([...eachLine(entries)].filter((entry) => headerOf(entry).stream === stream));
  }
}

async function readAt(file: FileHandle, at: number, length: number): Promise<Buffer> {
  const { buffer, bytesRead } = await file.read(Buffer.allocUnsafe(length), 0, length, at);
  return buffer.subarray(0, bytesRead);
}

/** Returns the timestamp of the first entry, as Unix time in milliseconds. */
export function timeOf(entries: Buffer): number {
  return Date.parse(entries.toString("latin1", 0, entries.indexOf(0x20)));
}

/** Returns an entry's stream, and whether the entry completes an output line (tag F). */
export function headerOf(entry: Buffer): { readonly stream: string; readonly isFull: boolean } {
  const [, stream = "", tag] = entry.toString("latin1", 0, 64).split(" ", 3);
  return { stream, isFull: tag !== "P" };
}
