import { type FSWatcher, watch } from "node:fs";
import { type FileHandle, open, stat } from "node:fs/promises";
import { basename, dirname } from "node:path";
import { eachLine } from "../../core/index.ts";
import { blocksAfter, entriesBetween, headerOf, type LogFile, timeOf } from "./log-entries.ts";
import { logGenerations } from "./log-rotation.ts";
import { findStart, openLineAt } from "./log-start.ts";

/** Selects the part of a log to read. @experimental */
export interface LogOptions {
  /** Number of lines to read from the end of the log. Default: all. */
  readonly tail?: number | undefined;
  /** Skip lines before this Unix time in milliseconds. */
  readonly since?: number | undefined;
  /** Skip lines at or after this Unix time in milliseconds. */
  readonly until?: number | undefined;
  /** Include a line that `tail` or `since` cuts through, instead of omitting it. @internal */
  readonly includesCutLines?: boolean | undefined;
  /** Keep streaming new lines until `ended` settles or `signal` is aborted. */
  readonly follow?: boolean;
  /** Settles when the container exits. The reader then stops after the last line. */
  readonly ended?: Promise<unknown>;
  /** Stops the reader without an error. */
  readonly signal?: AbortSignal;
}

/** The streams that are in the middle of a line. */
type OpenLines = Set<string>;

/**
 * Reads a container's log, which conmon writes in the Kubernetes CRI format: `TIME stdout|stderr F|P TEXT`. P
 * marks a partial line and F the final part (kubernetes:
 * staging/src/k8s.io/cri-api/pkg/apis/runtime/v1/constants.go).
 *
 * Yields whole entries, starting with the oldest rotated file, and follows the log across rotations. Inserts an
 * entry tagged `F:gap` where a file is missing. Throws ENOENT if there is no log.
 * @experimental
 */
export async function* readLog(path: string, options: LogOptions = {}): AsyncGenerator<Buffer, void> {
  const { tail, since, until, follow = false, signal } = options;
  const files: LogFile[] = [];
  let changes: LogWatcher | undefined;
  try {
    let generation = await openNewer(path, 0, files);
    if (follow) changes = new LogWatcher(path, options);
    // A busy container would otherwise add lines between finding the start and reaching the end.
    const newest = files.at(-1);
    if (newest !== undefined && tail !== undefined && !follow)
      files[files.length - 1] = { ...newest, size: (await newest.file.stat()).size };
    const isFromBeginning = tail === undefined && since === undefined;
    const start = isFromBeginning ? { index: 0, at: 0 } : await findStart(files, { tail, since });
    const skipped: OpenLines = new Set();
    // Whether `start` cuts through a line is only looked up once its stream appears, because it can take a long read.
    const unchecked = new Set(isFromBeginning ? [] : ["stdout", "stderr"]);
    async function* handleCutLines(streams: readonly string[]) {
      for (const stream of streams) {
        unchecked.delete(stream);
        const lineStart = await openLineAt(files, start, stream);
        if (lineStart === undefined) continue;
        if (options.includesCutLines) yield* entriesBetween(files, lineStart, start, stream);
        else skipped.add(stream);
      }
    }
    let { index, at: offset } = start;
    for (let file = files[index]?.file; file !== undefined; file = files[index]?.file) {
      // Check for the end before reading, so that the container's final lines aren't missed.
      const isLast = changes === undefined || changes.ended;
      const change = changes?.next();
      const size = files[index]?.size;
      const isReplaced = index < files.length - 1 || (size === undefined && (await isRotated(file, path)));
      for await (const { entries, end } of blocksAfter(file, offset, size)) {
        if (signal?.aborted) return;
        offset = end;
        yield* handleCutLines([...unchecked].filter((stream) => entries.includes(` ${stream} `)));
        const wanted = selectLines(entries, options, skipped);
        if (wanted.length > 0) yield wanted;
        // Entries are in time order, so the first decides.
        if (until !== undefined && wanted.length === 0 && timeOf(entries) >= until) return;
      }
      if (isReplaced) {
        const isNewest = index === files.length - 1;
        // This can't wait past a gap, or keep files open that rotation deletes.
        if (isNewest || files[index + 1]?.gap) yield* handleCutLines([...unchecked]);
        if (isNewest) generation = await openNewer(path, generation, files);
        [index, offset] = [index + 1, 0];
        if (unchecked.size === 0) for (; index > 0; index--) await files.shift()?.file.close();
        const notice = files[index]?.gap;
        const gap = notice && selectLines(notice, options, new Set());
        if (gap?.length) yield gap;
      } else if (isLast) return;
      else await change;
    }
  } finally {
    changes?.close();
    for (const { file } of files) await file.close();
  }
}

/** Opens each rotated file `path.N` with N > `after`, then the live log. Returns the highest N. */
async function openNewer(path: string, after: number, files: LogFile[]): Promise<number> {
  const generations = logGenerations(path).filter((generation) => generation > after);
  // Whether rotation has deleted a file that a slow follower had yet to open.
  let isOvertaken = after > 0 && (generations[0] ?? 0) > after + 1;
  for (const name of [...generations.map((generation) => `${path}.${generation}`), path]) {
    const previous = await files.at(-1)?.file.stat();
    const file = await open(name, "r").catch((error: NodeJS.ErrnoException) => {
      if (name === path || error.code !== "ENOENT") throw error; // rotation may have just deleted an old file
    });
    if (file === undefined) continue;
    const { ino, birthtimeMs, birthtime } = await file.stat();
    // Replacing a file updates its ctime, so a file that was created later is not its direct successor.
    const isAfterGap = previous !== undefined && (isOvertaken || birthtimeMs > previous.ctimeMs);
    const notice = `${birthtime.toISOString()} stderr F:gap weft: log rotation discarded some output here\n`;
    if (ino === previous?.ino) await file.close();
    else files.push({ file, gap: isAfterGap ? Buffer.from(notice) : undefined });
    isOvertaken = false;
  }
  return generations.at(-1) ?? after;
}

/** Whether `file` has been rotated out, meaning that conmon no longer writes to it. */
async function isRotated(file: FileHandle, path: string): Promise<boolean> {
  const [own, current] = await Promise.all([file.stat(), stat(path).catch(() => undefined)]); // the log may be removed
  return current !== undefined && current.ino !== own.ino;
}

/** Filters entries by time, and drops the rest of each line whose beginning was `skipped`. */
function selectLines(lines: Buffer, { since, until }: LogOptions, skipped: OpenLines): Buffer {
  if (since === undefined && until === undefined && skipped.size === 0) return lines;
  return Buffer.concat(
    [...eachLine(lines)].filter((line) => {
      const [time, { stream, isFull }] = [timeOf(line), headerOf(line)];
      const isInRange = (since === undefined || time >= since) && (until === undefined || time < until);
      const isWanted = !skipped.delete(stream) && isInRange;
      if (!isWanted && !isFull) skipped.add(stream);
      return isWanted;
    }),
  );
}

/** Wakes the reader when the log may have changed or when it should stop following. */
class LogWatcher {
  readonly #watcher: FSWatcher;
  readonly #onEnd = () => this.#end();
  readonly #signal: AbortSignal | undefined;
  #notify: () => void = () => {};
  /** True once the container has exited or the reader was aborted. */
  ended = false;

  constructor(path: string, { ended, signal }: LogOptions) {
    // Watch the directory, because rotation replaces the file.
    this.#watcher = watch(dirname(path), (_event, name) => {
      if (name === basename(path)) this.#notify();
    });
    this.#watcher.on("error", this.#onEnd);
    this.#signal = signal;
    signal?.addEventListener("abort", this.#onEnd);
    if (signal?.aborted) this.#end();
    ended?.then(this.#onEnd, this.#onEnd);
  }

  /** Resolves at the next change after this call. */
  next(): Promise<void> {
    return new Promise((resolve) => {
      this.#notify = resolve;
      if (this.ended) resolve();
    });
  }

  close(): void {
    this.#signal?.removeEventListener("abort", this.#onEnd);
    this.#watcher.close();
  }

  #end(): void {
    this.ended = true;
    this.#notify();
  }
}
