// Paths become absolute as soon as a Compose file is loaded, but relative bind mounts behave differently
// from absolute ones. Like `rsync --relative`, weft marks the end of the project directory with `/./`. The
// marker survives merging, `extends`, and piping `weft stack config` into `weft stack deploy`.

import { relative } from "node:path";

const marker = "/./";

export interface ProjectPath {
  /** The directory of the first Compose file. */
  readonly dir: string;
  /** Relative to `dir`. */
  readonly path: string;
}

export function formatProjectPath(dir: string, absolute: string): string {
  return `${dir}${marker}${relative(dir, absolute) || "."}`;
}

/** Returns undefined for an ordinary absolute path. */
export function parseProjectPath(text: string): ProjectPath | undefined {
  const at = text.indexOf(marker);
  return at <= 0 ? undefined : { dir: text.slice(0, at), path: text.slice(at + marker.length) };
}
