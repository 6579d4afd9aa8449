// When skopeo unpacks a layer, it keeps the archive's headers and padding in a tar-split file
// (github.com/vbatts/tar-split). Together with the unpacked files, that reproduces the archive byte for byte.

import { createReadStream } from "node:fs";
import { realpath, stat } from "node:fs/promises";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { pipeline } from "node:stream";
import { createGunzip } from "node:zlib";
import { z } from "zod";
import { WeftError } from "../../core/index.ts";

const Entry = z.discriminatedUnion("type", [
  z.object({ type: z.literal(1), name: z.string().default(""), size: z.int().default(0) }), // a file's content
  z.object({ type: z.literal(2), payload: z.string().nullable() }), // raw bytes, in base64
]);

/** Streams the archive that was unpacked into `dir`. Throws IMAGE_UNAVAILABLE and file system errors. */
export async function* layerArchive(tarSplitFile: string, dir: string): AsyncIterable<Buffer> {
  const root = await realpath(dir);
  const input = pipeline(createReadStream(tarSplitFile), createGunzip(), () => {}); // the reader gets errors
  for await (const line of createInterface({ input })) {
    const entry = Entry.parse(JSON.parse(line));
    if (entry.type === 2) yield Buffer.from(entry.payload ?? "", "base64");
    else if (entry.size > 0) {
      // The layer is untrusted: its symbolic links can lead to the host's files, and it can contain devices.
      const path = await realpath(join(root, entry.name));
      if (!path.startsWith(`${root}/`) || !(await stat(path)).isFile())
        throw new WeftError("IMAGE_UNAVAILABLE", "a layer has a file that is not stored under its own name");
      yield* createReadStream(path);
    }
  }
}
