import type { AuthConfig, ShippingOperations } from "../api/index.ts";
import { type Images, type NodeHelpers, parseImageName, withNodeLogin } from "../containers/images/index.ts";
import { isWeftError, messageOf, WeftError } from "../core/index.ts";
import { digestViaDocker, type HostEngines } from "../engines/index.ts";
import { chooseSource, type DigestOf, type RegistryTag, type ShippedImages } from "../services/index.ts";

/** How long a deployment waits for a registry to respond. */
const registryTimeoutMs = 10_000;

/** Returns the functions that resolve image names. They reach registries through Docker if it is an engine. */
export function imageDigests(
  images: Pick<Images, "builtInDocker" | "localImage" | "digestOf">,
  engines: Pick<HostEngines, "docker">,
  shipped: Pick<ShippedImages, "add" | "find">,
  helpers: NodeHelpers = {},
): { readonly digestOf: DigestOf } & Pick<ShippingOperations, "imageSource"> {
  async function askRegistry(image: string, login: AuthConfig | undefined): Promise<string> {
    const signal = AbortSignal.timeout(registryTimeoutMs);
    const { docker } = engines;
    try {
      return await (docker === undefined
        ? images.digestOf(parseImageName(image), login, signal)
        : digestViaDocker(docker.api, image, login, signal));
    } catch (cause) {
      if (!signal.aborted) throw cause;
      throw new WeftError(
        "IMAGE_UNAVAILABLE",
        `the registry did not respond within ${registryTimeoutMs / 1000}s`,
        { cause },
      );
    }
  }

  async function lookUp(image: string, given: AuthConfig | undefined): Promise<RegistryTag> {
    const { registry } = parseImageName(image);
    try {
      // The registry's timeout starts after the helper has run, so a slow helper can't use it up.
      const digest = await withNodeLogin(helpers, registry, given, (login) => askRegistry(image, login));
      return { kind: "found", digest };
    } catch (error) {
      const isMissing = isWeftError(error) && error.details.isMissing === true;
      return { kind: isMissing ? "missing" : "failed", reason: messageOf(error) };
    }
  }

  const sourceOf: ShippingOperations["imageSource"] = async (local) =>
    parseImageName(local.Name).registry === "localhost" // the convention for images that are in no registry
      ? { Ship: true, InRegistry: false, Warnings: [] }
      : chooseSource(local, await lookUp(local.Name, local.AuthConfig));

  const digestOf: DigestOf = async (Name, AuthConfig, { isDryRun, currentId } = {}) => {
    const local = images.localImage(Name);
    const source = local && (await sourceOf({ Name, AuthConfig, Id: local.id, Origin: "local" }));
    const builtAt = await images.builtInDocker(Name);
    const load = `run docker save ${Name} | weft image load on this node, and deploy again`;
    if (local !== undefined && source?.Ship === true) {
      // A loaded copy stays in the store, while newer builds of its name may take other paths.
      if (builtAt !== undefined && builtAt !== local.created)
        throw outdated(Name, `differs from the one in its Docker. Remove that one, or to ship it, ${load}`);
      if (currentId !== undefined && local.created < (shipped.find(currentId)?.created ?? 0))
        throw outdated(
          Name,
          "is older than the one that the service runs. Deploy from a machine that has the newer image, or give the older one another tag to deploy it",
        );
      return { ...local, warnings: [...source.Warnings, ...(isDryRun ? [] : await shipped.add(local))] };
    }
    if (builtAt !== undefined)
      throw new WeftError(
        "IMAGE_UNAVAILABLE",
        `only this node's Docker has the image. To ship it to all nodes, ${load}`,
      );
    const tag = await lookUp(Name, AuthConfig);
    if (tag.kind === "found") return tag.digest;
    throw new WeftError("IMAGE_UNAVAILABLE", tag.reason);
  };
  return { digestOf, imageSource: sourceOf };
}

function outdated(image: string, problem: string): WeftError {
  const message = `the image ${image} that was loaded into this manager ${problem}`;
  return new WeftError("IMAGE_UNAVAILABLE", message, { details: { isOutdated: true } });
}
