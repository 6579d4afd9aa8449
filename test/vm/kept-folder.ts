import { existsSync, mkdirSync, readdirSync, renameSync, rmSync } from "node:fs";
import { homedir } from "node:os";
import path from "node:path";

/** Returns the download cache directory, which is outside any work tree. */
export function cacheFolder(): string {
  return path.join(process.env.XDG_CACHE_HOME || path.join(homedir(), ".cache"), "weft");
}

/**
 * Returns `folder`, populating it on first use. `fill` writes to a staging directory that is then renamed
 * atomically. If `fill` throws, nothing is left behind. Leftovers from a killed process are removed on the
 * next attempt.
 */
export function keptFolder(folder: string, fill: (empty: string) => void): string {
  if (existsSync(folder)) return folder;
  mkdirSync(path.dirname(folder), { recursive: true });
  removeLeftovers(folder);
  const unfinished = `${folder}.${process.pid}`;
  mkdirSync(unfinished);
  try {
    fill(unfinished);
    renameSync(unfinished, folder);
  } catch (error) {
    // Another process may have won the race.
    if (!existsSync(folder)) throw error;
  } finally {
    rmSync(unfinished, { recursive: true, force: true });
  }
  return folder;
}

function removeLeftovers(folder: string): void {
  const prefix = `${path.basename(folder)}.`;
  for (const name of readdirSync(path.dirname(folder))) {
    const pid = name.startsWith(prefix) ? Number(name.slice(prefix.length)) : 0;
    if (pid > 0 && (pid === process.pid || !existsSync(`/proc/${pid}`)))
      rmSync(path.join(path.dirname(folder), name), { recursive: true, force: true });
  }
}
