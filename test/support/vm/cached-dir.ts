import { existsSync, mkdirSync, readdirSync, renameSync, rmSync } from "node:fs";
import { homedir } from "node:os";
import path from "node:path";

/** Returns the download cache directory, which is outside any work tree. */
export function cacheDir(): string {
  return path.join(process.env.XDG_CACHE_HOME || path.join(homedir(), ".cache"), "weft");
}

/**
 * Returns `dir`, populating it on first use. `fill` writes to a staging directory that is then renamed
 * atomically. If `fill` throws, nothing is left behind. Leftovers from a killed process are removed on the
 * next attempt.
 */
export function cachedDir(dir: string, fill: (empty: string) => void): string {
  if (existsSync(dir)) return dir;
  mkdirSync(path.dirname(dir), { recursive: true });
  removeLeftovers(dir);
  const staging = `${dir}.${process.pid}`;
  mkdirSync(staging);
  try {
    fill(staging);
    renameSync(staging, dir);
  } catch (error) {
    // Another process may have won the race.
    if (!existsSync(dir)) throw error;
  } finally {
    rmSync(staging, { recursive: true, force: true });
  }
  return dir;
}

function removeLeftovers(dir: string): void {
  const prefix = `${path.basename(dir)}.`;
  for (const name of readdirSync(path.dirname(dir))) {
    const pid = name.startsWith(prefix) ? Number(name.slice(prefix.length)) : 0;
    if (pid > 0 && (pid === process.pid || !existsSync(`/proc/${pid}`)))
      rmSync(path.join(path.dirname(dir), name), { recursive: true, force: true });
  }
}
