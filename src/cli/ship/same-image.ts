import { isDeepStrictEqual } from "node:util";
import { z } from "zod";
import type { ShippedImage } from "../../api/index.ts";
import type { InspectedImage } from "./builder.ts";

const Config = z.object({ config: z.record(z.string(), z.unknown()).nullish() });

/**
 * Whether a shipped image with the same layers is the builder's image.
 *
 * An image's ID is the digest of its config, except in Docker's containerd store. There it is the digest of a manifest
 * or an index, which also serves as a repo digest, and which attestations change with every build. Only an export
 * reveals the config, so such an image is compared by its creation time and by all that affects a container.
 */
export function isSameImage(local: InspectedImage, shipped: ShippedImage): boolean {
  if (shipped.id === digestOf(local)) return true;
  if (!isInContainerd(local)) return false;
  const { config } = Config.parse(JSON.parse(shipped.config.toString()));
  return (
    local.Architecture === shipped.architecture &&
    Math.max(Date.parse(local.Created ?? "") || 0, 0) === shipped.created &&
    isDeepStrictEqual(withoutDefaults(local.Config), withoutDefaults(config))
  );
}

/** Whether the image is in Docker's containerd store. */
export function isInContainerd({ Id, Descriptor, RepoDigests }: InspectedImage): boolean {
  return Boolean(Descriptor || RepoDigests?.some((name) => name.endsWith(`@${Id}`)));
}

/** Returns the image's ID as a digest. Podman omits the prefix. */
export function digestOf({ Id }: InspectedImage): string {
  return Id.replace(/^(sha256:)?/, "sha256:");
}

/** Docker reports unset fields as empty, while a config may omit them. */
function withoutDefaults(settings: InspectedImage["Config"]): object {
  const isSet = (value: unknown) => Boolean(value) && !["[]", "{}"].includes(JSON.stringify(value));
  return Object.fromEntries(Object.entries(settings ?? {}).filter(([, value]) => isSet(value)));
}
