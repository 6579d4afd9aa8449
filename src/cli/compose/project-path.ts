// Paths become absolute as soon as a Compose file is loaded, but relative bind mounts behave differently
// from absolute ones. Like `rsync --relative`, weft marks the end of the project directory with `/./`. The
// marker survives merging, `extends`, and piping `weft stack config` into `weft stack deploy`.
// On Windows, `C:\app` is written as `/C/app`, because a colon would end the source in `SOURCE:TARGET`.

import { posix, win32 } from "node:path";

const marker = "/./";

export interface ProjectPath {
  /** The directory of the first Compose file. */
  readonly dir: string;
  /** Relative to `dir`, with forward slashes. */
  readonly path: string;
}

export function formatProjectPath(dir: string, absolute: string): string {
  const [from, to] = [toPosix(dir), toPosix(absolute)];
  return `${from}${marker}${posix.relative(from, to) || "."}`;
}

function toPosix(path: string): string {
  return process.platform === "win32" ? path.replace(/^(\w):/, "/$1").replaceAll("\\", "/") : path;
}

/** Returns the file on this machine that a formatted project path refers to. */
export function localPathOf(text: string): string {
  if (process.platform !== "win32") return posix.resolve(text);
  const isNetworkShare = text.startsWith("//");
  return win32.resolve(isNetworkShare ? text : posix.normalize(text).replace(/^\/(\w)\//, "$1:/"));
}

/** Returns undefined for an ordinary absolute path. */
export function parseProjectPath(text: string): ProjectPath | undefined {
  const at = text.indexOf(marker);
  return at <= 0 ? undefined : { dir: text.slice(0, at), path: text.slice(at + marker.length) };
}
