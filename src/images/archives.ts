import { createReadStream, createWriteStream, statSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { pipeline } from "node:stream/promises";
import { createGunzip } from "node:zlib";
import { z } from "zod";
import { isWeftError, messageOf, WeftError } from "../core/index.ts";
import type { ImageSource } from "./registries.ts";
import { fullName, parseImageName } from "./registry/index.ts";
import type { Unpacking } from "./unpack.ts";

/** An image in an archive, with the full names that it has there. */
export interface ArchivedImage extends ImageSource {
  readonly names: readonly string[];
}

/** Returns a path of a file that skopeo can take: a colon has a meaning in its references. Throws IMAGE_UNAVAILABLE. */
export function plainPath(file: string, { scratch }: Unpacking): string {
  if (statSync(file, { throwIfNoEntry: false })?.isFile() !== true)
    throw new WeftError("IMAGE_UNAVAILABLE", "the daemon finds no such file");
  const link = join(scratch, "archive");
  symlinkSync(file, link);
  return link;
}

/** Lists the images in an archive of `docker save` or `podman save`, or in an OCI image layout with one image. Throws IMAGE_UNAVAILABLE. */
export async function imagesIn(file: string, unpacking: Unpacking): Promise<readonly ArchivedImage[]> {
  const archive = await withoutGzip(plainPath(file, unpacking), unpacking);
  const { skopeo, scratch, signal } = unpacking;
  const ask = (...args: string[]) => skopeo.run({ args: ["--tmpdir", scratch, ...args], signal });
  const isRefusal = (error: unknown) => isWeftError(error, "IMAGE_UNAVAILABLE") && !signal.aborted;
  try {
    const listing = await ask("list-tags", `docker-archive:${archive}`);
    const { Tags } = z.object({ Tags: z.array(z.string()) }).parse(JSON.parse(listing.toString()));
    // An image without a name is listed by its position, such as @0.
    return Tags.map((tag) => ({
      reference: `docker-archive:${archive}:${tag}`,
      names: tag.startsWith("@") ? [] : [fullName(parseImageName(tag))],
    }));
  } catch (error) {
    if (!isRefusal(error)) throw error;
  }
  const reference = `oci-archive:${archive}`;
  await ask("inspect", "--raw", reference).catch((cause: unknown) => {
    if (!isRefusal(cause)) throw cause;
    throw new WeftError(
      "IMAGE_UNAVAILABLE",
      "it is no archive of docker save or podman save, or it is damaged: for an archive of files, use weft image import",
      { cause },
    );
  });
  return [{ reference, names: [] }];
}

/** People compress what `docker save` writes, and Debian's skopeo cannot read that. Returns the path of the plain archive. */
async function withoutGzip(path: string, { scratch, signal }: Unpacking): Promise<string> {
  const start = await buffer(createReadStream(path, { end: 1 }));
  if (start.toString("hex") !== "1f8b") return path;
  const plain = join(scratch, "plain");
  try {
    await pipeline(createReadStream(path), createGunzip(), createWriteStream(plain), { signal });
  } catch (cause) {
    signal.throwIfAborted();
    throw new WeftError("IMAGE_UNAVAILABLE", messageOf(cause), { cause });
  }
  return plain;
}
