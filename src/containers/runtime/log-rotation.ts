// Debian 12's conmon cannot rotate logs: at its size limit, it renames an empty file over `log`. To preserve
// the old contents, weft hard-links each new `log` as `log.N`, with increasing N. Nothing is copied, and
// conmon enforces the size limit even while weft is down. A file is lost only if conmon creates and replaces
// it before weft has seen it.

import {
  existsSync,
  type FSWatcher,
  linkSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  watch,
  writeFileSync,
} from "node:fs";
import { basename, dirname } from "node:path";
import type { ContainerInit } from "./container-init.ts";

/**
 * Every write to a log is a watch event. Pausing the watch keeps a noisy container from starving the event
 * loop.
 */
const eventsBeforePause = 100;
const pauseMs = 50;

/** Returns the N of each file `path.N`, oldest first. The last file is usually a link to the current log. */
export function logGenerations(path: string): readonly number[] {
  const prefix = `${basename(path)}.`;
  return readdirSync(dirname(path))
    .filter((name) => name.startsWith(prefix))
    .map((name) => Number(name.slice(prefix.length)))
    .filter(Number.isInteger)
    .sort((a, b) => a - b);
}

/** Prepares the log at `path` for a new conmon process, and saves the file limit for {@link watchLog}. */
export function prepareLog(
  path: string,
  { logBytes, logFiles = 1 }: Pick<ContainerInit, "logBytes" | "logFiles">,
): void {
  if (logBytes === undefined) return;
  writeFileSync(limitPath(path), String(logFiles));
  // conmon counts only the bytes it wrote itself, so a crash loop would otherwise grow the log forever.
  if (!existsSync(path) || statSync(path).size < logBytes) return;
  retainLog(path);
  writeFileSync(`${path}.tmp`, "", { mode: 0o600 });
  renameSync(`${path}.tmp`, path);
}

/**
 * Rotates the log at `path` until the returned function is called. Passes file system errors to `onError`.
 */
export function watchLog(path: string, onError: (error: unknown) => void): () => void {
  if (!existsSync(limitPath(path))) return () => {};
  let watcher: FSWatcher | undefined;
  let pause: NodeJS.Timeout | undefined;
  const attempt = (work: (path: string) => void) => {
    try {
      work(path);
    } catch (error) {
      onError(error);
    }
  };
  const start = () => {
    let events = 0;
    watcher = watch(dirname(path), (event, name) => {
      if (event === "rename" && name === basename(path)) attempt(retainLog);
      if (++events < eventsBeforePause) return;
      watcher?.close();
      pause = setTimeout(() => attempt(start), pauseMs);
    }).on("error", onError);
    retainLog(path);
  };
  attempt(start);
  return () => {
    clearTimeout(pause);
    watcher?.close();
    attempt(retainLog);
  };
}

/** Hard-links a new log file as `path.N`, and deletes the oldest files over the limit. */
function retainLog(path: string): void {
  const generations = logGenerations(path);
  const last = generations.at(-1) ?? 0;
  if (last > 0 && statSync(`${path}.${last}`).ino === statSync(path).ino) return;
  const maxFiles = Number(readFileSync(limitPath(path), "utf8"));
  for (const old of generations) if (old <= last + 1 - maxFiles) rmSync(`${path}.${old}`);
  linkSync(path, `${path}.${last + 1}`);
}

function limitPath(path: string): string {
  return `${path}-max-files`;
}
