import { type Images, type NodeHelpers, parseImageName, withNodeLogin } from "../containers/images/index.ts";
import { WeftError } from "../core/index.ts";
import { digestViaDocker, type HostEngines } from "../engines/index.ts";
import type { DigestOf } from "../services/index.ts";

/** How long a deployment waits for a registry to respond. */
const registryTimeoutMs = 10_000;

/** Returns a function that resolves image digests, through Docker if it is enabled as an engine. */
export function imageDigests(
  images: Pick<Images, "isLocalOnly" | "digestOf">,
  engines: Pick<HostEngines, "docker">,
  helpers: NodeHelpers = {},
): DigestOf {
  const askRegistry: DigestOf = async (image, credentials) => {
    const signal = AbortSignal.timeout(registryTimeoutMs);
    const { docker } = engines;
    try {
      return await (docker === undefined
        ? images.digestOf(parseImageName(image), credentials, signal)
        : digestViaDocker(docker.api, image, credentials, signal));
    } catch (cause) {
      if (!signal.aborted) throw cause;
      throw new WeftError(
        "IMAGE_UNAVAILABLE",
        `the registry did not respond within ${registryTimeoutMs / 1000}s`,
        { cause },
      );
    }
  };
  return async (image, given) => {
    if (await images.isLocalOnly(image))
      throw new WeftError(
        "IMAGE_UNAVAILABLE",
        "the image on this node was not pulled from a registry. To ship it to all nodes, load it into Docker or Podman on the machine you deploy from. Otherwise, run weft image load on each node",
      );
    // The registry's timeout starts after the helper has run, so a slow helper can't use it up.
    return withNodeLogin(helpers, parseImageName(image).registry, given, (login) =>
      askRegistry(image, login),
    );
  };
}
