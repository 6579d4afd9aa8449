// Gets only an image's new layers out of the builder. An export has every layer, but a push skips those that the
// registry has. An engine asks for a layer by its compressed digest, which only its manifest relates to the image.
// So the first push yields the manifest, and a second one whatever is still missing.

import { readFileSync } from "node:fs";
import { z } from "zod";
import { type ShippedImage, type StoredContent, shippedImageOf } from "../../api/index.ts";
import type { Builder, InspectedImage } from "./builder.ts";
import { PushEndpoint } from "./push-endpoint.ts";
import { digestOf, isInContainerd, isSameImage } from "./same-image.ts";

/** An engine in a VM or on another host has its own loopback address, and may keep retrying. */
const connectTimeoutMs = 2000;
const maxPushes = 2;

const Descriptor = z.object({ digest: z.string() });
const Manifest = z.object({ config: Descriptor, layers: z.array(Descriptor) });
const Config = z.object({ rootfs: z.object({ diff_ids: z.array(z.string()) }) });

/** An image with some of its layers on disk. */
export interface Export extends ShippedImage {
  /** The paths of those layers, by digest. */
  readonly files: ReadonlyMap<string, string>;
}

/**
 * The containerd store pushes layers as it stores them. Other stores compress them with gzip, which is slower than an
 * export of a mostly new image. The manager's sizes are compressed, so a tenth stands for about a third of the image.
 */
export function isPushFaster(local: InspectedImage, stored: StoredContent["Layers"]): boolean {
  return isInContainerd(local) || 10 * stored.reduce((sum, { Size }) => sum + Size, 0) > (local.Size ?? 0);
}

/** Writes the layers that aren't `stored` into `dir`. Returns undefined if the builder can't push them there. */
export async function pushImage(
  builder: Pick<Builder, "push">,
  name: string,
  local: InspectedImage,
  stored: ReadonlySet<string>,
  dir: string,
): Promise<Export | undefined> {
  const layers = local.RootFS?.Layers ?? [];
  using endpoint = await PushEndpoint.open(dir);
  const { wanted, blobs } = endpoint;
  for (const digest of [digestOf(local), ...layers]) if (!stored.has(digest)) wanted.add(digest);

  for (let count = 0; count < maxPushes; count++) {
    const deadline = () => endpoint.unlessReached(connectTimeoutMs);
    if (!(await builder.push(name, endpoint.reference, deadline))) return undefined;
    // There is also a manifest for each other platform and attestation.
    for (const manifest of endpoint.manifests.flatMap((one) => Manifest.safeParse(one).data ?? [])) {
      if (manifest.layers.length !== layers.length) continue;
      const needed = layers.flatMap((layer, at) =>
        stored.has(layer) ? [] : [[layer, manifest.layers[at]?.digest ?? ""] as const],
      );
      const missing = [manifest.config.digest, ...needed.map(([, blob]) => blob)].filter(
        (one) => !blobs.has(one),
      );
      for (const digest of missing) wanted.add(digest);
      if (missing.length > 0) continue;
      // The config must be the builder's, and the manager checks each layer against it.
      const config = readFileSync(blobs.get(manifest.config.digest) ?? "");
      if (Config.safeParse(JSON.parse(config.toString())).data?.rootfs.diff_ids.join() !== layers.join())
        continue;
      const image = shippedImageOf(config);
      if (isSameImage(local, image))
        return { ...image, files: new Map(needed.map(([layer, blob]) => [layer, blobs.get(blob) ?? ""])) };
    }
  }
  return undefined;
}
