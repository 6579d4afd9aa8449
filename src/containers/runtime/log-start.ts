// Finds where `tail` and `since` start by reading a log backward, so that the cost depends on the output.
// A line of output can span several entries, and those of stdout and stderr can alternate. An entry begins a
// line unless the previous entry of its stream is partial. That one can be far away, even in an older file.

import { entriesBefore, type LogFile, type Position, timeOf } from "./log-entries.ts";

/** Returns where the last `tail` lines begin, or the end of the last entry before `since` if that is later. */
export async function findStart(
  files: readonly LogFile[],
  { tail = Number.POSITIVE_INFINITY, since = Number.NEGATIVE_INFINITY },
): Promise<Position> {
  /** Each stream's earliest entry so far, which may or may not begin a line. */
  const undecided = new Map<string, Position>();
  let [lines, limit] = [0, { index: 0, at: 0 }];
  /** Where the two earliest lines begin. The search can overshoot by one. */
  let earliest: readonly Position[] = [];
  const countLine = (start: Position) => {
    lines++;
    earliest = [start, ...earliest].sort((a, b) => a.index - b.index || a.at - b.at).slice(0, 2);
  };
  const isRelevant = (block: Buffer) => Number.isFinite(tail) || timeOf(block) < since;
  for await (const { entry, stream, isFull, position } of entriesBefore(files, isRelevant)) {
    if (tail === 0 || timeOf(entry) < since) {
      limit = { ...position, at: position.at + entry.length };
      break;
    }
    const next = undecided.get(stream);
    undecided.delete(stream);
    if (next !== undefined && isFull) countLine(next);
    if (lines === tail) break;
    undecided.set(stream, position);
  }
  if (lines + undecided.size < tail) return limit;
  for (const [stream, position] of undecided)
    if ((await openLineAt(files, position, stream)) === undefined) countLine(position);
  return earliest[lines - tail] ?? limit;
}

/** If `stream` is in the middle of a line at `position`, returns where that line begins. */
export async function openLineAt(files: readonly LogFile[], position: Position, stream: string) {
  let start: Position | undefined;
  // Searching a block is much faster than parsing it, and many programs rarely use stderr.
  for await (const entry of entriesBefore(files, (block) => block.includes(stream), position)) {
    if (entry.stream !== stream) continue;
    if (entry.isFull) break;
    start = entry.position;
  }
  return start;
}
