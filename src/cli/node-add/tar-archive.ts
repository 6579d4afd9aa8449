import { create } from "tar";

/** Returns files below `root` as a tar.gz. The stream fails if a file cannot be read. */
export function tarArchive(root: string, files: readonly string[]): AsyncIterable<Buffer> {
  return create({ cwd: root, gzip: { level: 1 }, strict: true }, [...files]);
}
