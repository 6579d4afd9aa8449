// Simulated data. Each volume or host path is a real directory with one file, to which containers append rows.
// Rows are unique and never removed, so a copy that has the last row has all the data.
//
// A *source* is a volume's name or a host path.

import { appendFileSync, existsSync, mkdirSync, readFileSync, renameSync } from "node:fs";
import { join } from "node:path";
import type { LocalVolumesInit } from "../../../../src/services/volumes/local-volumes.ts";

/** `/srv/one` contains the next two, which don't overlap each other, but not `/srv/one2`. */
export const hostPaths = ["/srv/one", "/srv/one/été", "/srv/one/inner", "/srv/one2", "/srv/数据"] as const;
/** Host paths that are not storage, so no rule applies to them. */
export const scratchPaths = ["/tmp/weft-scratch", "/var/log/weft-scratch"] as const;

export const isPath = (source: string): boolean => source.startsWith("/");
export const isScratch = (source: string): boolean => scratchPaths.some((path) => path === source);
/** Also recognizes the names that weft gives to anonymous volumes. */
export const isAnonymous = (source: string): boolean => source === "" || source.includes(".anonymous.");

/** Whether a mount of `outer` shows the files of `source`. */
export function isWithin(source: string, outer: string): boolean {
  return outer !== "" && `${source}/`.startsWith(`${outer}/`);
}

export function overlap(one: string, other: string): boolean {
  return isWithin(one, other) || isWithin(other, one);
}

const fileIn = (directory: string) => join(directory, "rows");

export function rowsIn(directory: string): readonly string[] {
  const file = fileIn(directory);
  return existsSync(file) ? readFileSync(file, "utf8").split("\n").slice(0, -1) : [];
}

export function appendRow(directory: string, row: string): void {
  mkdirSync(directory, { recursive: true });
  appendFileSync(fileIn(directory), `${row}\n`);
}

/** Copies volumes for a move. The file of rows serves as the archive. */
export const volumeFiles: LocalVolumesInit["files"] = {
  check: async () => {},
  usedBytes: async () => 1,
  async *archive(directory) {
    if (existsSync(fileIn(directory))) yield readFileSync(fileIn(directory));
  },
  async extract(directory, archive) {
    mkdirSync(directory);
    for await (const chunk of archive) if (chunk.length > 0) appendFileSync(fileIn(directory), chunk);
  },
  publish: async (from, to) => renameSync(from, to),
};
