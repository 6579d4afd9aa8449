import { WeftError } from "../core/index.ts";
import { digestByDocker, type HostEngines } from "../engines/index.ts";
import { type Images, parseImageName } from "../images/index.ts";
import type { DigestOf } from "../services/index.ts";

/** How long a deployment waits for a registry, in ms. */
const registryWithinMs = 10_000;

/** Returns how this host finds the digest of a service's image: by the program that would also pull it here. */
export function imageDigests(
  images: Pick<Images, "isHomemade" | "digestOf">,
  engines: Pick<HostEngines, "docker">,
): DigestOf {
  return async (image, login) => {
    if (await images.isHomemade(image))
      throw new WeftError("IMAGE_UNAVAILABLE", "this node has the image, but not from a registry");
    const signal = AbortSignal.timeout(registryWithinMs);
    const { docker } = engines;
    try {
      return await (docker === undefined
        ? images.digestOf(parseImageName(image), login, signal)
        : digestByDocker(docker.api, image, login, signal));
    } catch (cause) {
      if (!signal.aborted) throw cause;
      throw new WeftError(
        "IMAGE_UNAVAILABLE",
        `its registry has not answered within ${registryWithinMs / 1000} s`,
        { cause },
      );
    }
  };
}
