// Nodes merge the logs of their tasks, and the manager merges those of the nodes. A log starts with its
// backlog: the lines that were already written. Sorting must stop there, or a quiet log would delay the others.

import { PassThrough } from "node:stream";
import { drained } from "../../core/index.ts";

/** Separates the backlog of a followed log from new lines. Only the first occurrence counts. */
export const endOfBacklog = "end of backlog";

/** Batches of lines in time order. */
export type Log<Line> = AsyncGenerator<readonly Line[] | typeof endOfBacklog, void>;

/** Yields all backlogs in time order, then new lines as they arrive. Buffers about one batch per log. */
export async function* mergeLogs<Line extends { readonly Time: string }>(
  logs: readonly Log<Line>[],
): Log<Line> {
  const headOf = (log: Log<Line>, rest: Iterator<Line, undefined>) => {
    const line = rest.next().value;
    return line === undefined
      ? []
      : [{ log, rest, line, time: logs.length > 1 ? preciseTime(line.Time) : 0 }];
  };
  const nextInBacklog = async (log: Log<Line>) => {
    for (let next = await log.next(); !next.done && next.value !== endOfBacklog; next = await log.next())
      if (next.value.length > 0) return headOf(log, next.value.values());
    return [];
  };
  const newLines = new PassThrough({ objectMode: true, highWaterMark: 1 }).setMaxListeners(0);
  const follow = async (log: Log<Line>) => {
    for await (const lines of log)
      if (lines !== endOfBacklog && !newLines.write(lines)) await drained(newLines);
  };
  try {
    const heads = (await Promise.all(logs.map(nextInBacklog))).flat();
    const merged: Line[] = [];
    while (heads.length > 0) {
      const oldest = heads.reduce((a, b) => (b.time < a.time ? b : a));
      merged.push(oldest.line);
      const next = headOf(oldest.log, oldest.rest);
      if (next.length === 0) yield merged.splice(0); // before waiting for that log's next batch
      heads.splice(heads.indexOf(oldest), 1, ...(next.length > 0 ? next : await nextInBacklog(oldest.log)));
    }
    yield endOfBacklog;
    Promise.all(logs.map(follow)).then(
      () => newLines.end(),
      (error) => newLines.destroy(error),
    );
    yield* newLines;
  } finally {
    for (const log of logs) void log.return(); // not awaited, because a quiet log only ends once it is aborted
  }
}

/** Converts an RFC 3339 timestamp to Unix ms, with the fraction that `Date.parse` drops. */
function preciseTime(time: string): number {
  const [, fraction = ""] = /\.\d{3}(\d+)/.exec(time) ?? [];
  return Date.parse(time) + Number(`0.${fraction}`);
}
