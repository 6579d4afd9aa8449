import type { AuthConfig, RegistryAccess, ServiceSpec, ShippedImage } from "../api/index.ts";
import {
  architectureConstraint,
  parseImageName,
  shippedIdOf,
  shippedReference,
} from "../containers/images/index.ts";
import { isWeftError, messageOf } from "../core/index.ts";
import { loginFor } from "./manager/service-secrets.ts";
import type { ImageConfig } from "./model/protocol.ts";

/**
 * Resolves an image's digest from its registry, or ships the image if it was loaded into this manager's store.
 * `currentId` is the shipped image of that name that it would replace. Throws on failure, with `details.isOutdated` if the loaded
 * image has been superseded.
 */
export type DigestOf = (
  image: string,
  login: AuthConfig | undefined,
  options?: { readonly isDryRun?: boolean | undefined; readonly currentId?: string | undefined },
) => Promise<string | (ShippedImage & { readonly warnings: readonly string[] })>;

/**
 * Reads the defaults of an image that {@link pinImage} returned, whether or not any node has pulled it. With
 * `mayPull`, a manager without skopeo pulls it into its engine. Never rejects, and returns undefined on failure.
 */
export type ReadImage = (
  image: string,
  login: AuthConfig | undefined,
  options: { readonly mayPull: boolean },
) => Promise<ImageConfig | undefined>;

export interface PinnedSpec {
  readonly spec: ServiceSpec;
  readonly warnings: readonly string[];
}

/**
 * Pins a service's image to a digest, so that all nodes run the same image even if the tag moves. If the
 * registry lookup fails, keeps the digest from the `previous` spec, if any. Throws INVALID_NAME and
 * IMAGE_UNAVAILABLE.
 */
export async function pinImage(
  spec: ServiceSpec,
  previous: ServiceSpec | undefined,
  { Resolve, AuthConfigs }: RegistryAccess,
  digestOf: DigestOf,
): Promise<PinnedSpec> {
  const { Image } = spec.Container.Command;
  if (Image === undefined || Resolve === "never") return { spec, warnings: [] };
  const { tag, digest } = parseImageName(Image);
  if (digest !== undefined) return { spec, warnings: [] };
  const tagged = Image.endsWith(`:${tag}`) ? Image : `${Image}:${tag}`;
  const prior = previous?.Container.Command.Image;
  const isSame = prior === Image || prior?.startsWith(`${tagged}@`) === true;
  const withImage = (name = Image) => ({
    ...spec,
    Container: { ...spec.Container, Command: { ...spec.Container.Command, Image: name } },
  });
  if (isSame && Resolve === "changed") return { spec: withImage(prior), warnings: [] };
  const currentId = prior?.startsWith(shippedReference(Image, "")) ? shippedIdOf(prior) : undefined;
  try {
    const found = await digestOf(Image, loginFor(spec.Container, AuthConfigs), { currentId });
    if (typeof found === "string") return { spec: withImage(`${tagged}@${found}`), warnings: [] };
    const Constraints = [...new Set(spec.Constraints).add(architectureConstraint + found.architecture)];
    return {
      spec: { ...withImage(shippedReference(Image, found.id)), Constraints },
      warnings: found.warnings,
    };
  } catch (error) {
    if (isWeftError(error) && error.details.isOutdated === true) throw error;
    const keepsDigest = isSame && prior !== Image;
    const outcome = keepsDigest
      ? `service ${spec.Name} keeps its current digest`
      : `each node running service ${spec.Name} will use its local image or pull it independently`;
    const warning = `cannot pin image ${Image} to a digest, so ${outcome}: ${messageOf(error)}`;
    return { spec: keepsDigest ? withImage(prior) : spec, warnings: [warning] };
  }
}
