import { statSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { z } from "zod";
import { isWeftError, WeftError } from "../core/index.ts";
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

/** Lists the images in an archive of `docker save` or `podman save`. Another archive is taken for an OCI image layout with one image. */
export async function imagesIn(
  archive: string,
  { skopeo, scratch, signal }: Unpacking,
): Promise<readonly ArchivedImage[]> {
  try {
    const listing = await skopeo.run({
      args: ["--tmpdir", scratch, "list-tags", `docker-archive:${archive}`],
      signal,
    });
    const { Tags } = z.object({ Tags: z.array(z.string()) }).parse(JSON.parse(listing.toString()));
    // An image without a name is listed by its position, such as @0.
    return Tags.map((tag) => ({
      reference: `docker-archive:${archive}:${tag}`,
      names: tag.startsWith("@") ? [] : [fullName(parseImageName(tag))],
    }));
  } catch (error) {
    if (!isWeftError(error, "IMAGE_UNAVAILABLE") || signal.aborted) throw error;
    return [{ reference: `oci-archive:${archive}`, names: [] }];
  }
}
