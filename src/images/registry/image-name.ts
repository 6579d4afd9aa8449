// The names of images: [REGISTRY/]REPOSITORY[:TAG][@DIGEST] (github.com/distribution/reference, "Grammar").

import { WeftError } from "../../core/index.ts";

/** The parts of an image's name, with their defaults. */
export interface ImageName {
  /** A host, perhaps with a port. */
  readonly registry: string;
  readonly repository: string;
  /** Undefined only if the name has a digest. */
  readonly tag: string | undefined;
  readonly digest: string | undefined;
}

/** Docker Hub, the registry of names without one. */
export const hub = "docker.io";
const otherNamesOfHub = ["index.docker.io", "registry-1.docker.io"];

const registryForm = /^([a-z0-9][a-z0-9.-]*|\[[0-9a-f:]+\])(:\d{1,5})?$/i;
const componentForm = /^[a-z0-9]+(?:(?:\.|_{1,2}|-+)[a-z0-9]+)*$/;
const longestName = 255;

/** Reads an image's name. Throws INVALID_NAME. */
export function parseImageName(text: string): ImageName {
  const [, path = "", tag, digest] =
    /^([^@]+?)(?::(\w[\w.-]{0,127}))?(?:@(sha256:[0-9a-f]{64}))?$/.exec(text) ?? [];
  const [first = "", ...others] = path.split("/");
  const hasRegistry = others.length > 0 && (/[.:]/.test(first) || first === "localhost");
  const components = hasRegistry ? others : [first, ...others];
  const isValid =
    path.length <= longestName &&
    (!hasRegistry || registryForm.test(first)) &&
    components.every((component) => componentForm.test(component));
  if (!isValid)
    throw new WeftError(
      "INVALID_NAME",
      `invalid image name ${JSON.stringify(text)}: it should be like nginx:1.27 or example.org/team/app:2, in small letters`,
      { details: { image: text } },
    );
  const registry = hasRegistry ? registryOf(first) : hub;
  const repository = [...(registry === hub && components.length === 1 ? ["library"] : []), ...components];
  return { registry, repository: repository.join("/"), tag: tag ?? (digest ? undefined : "latest"), digest };
}

/** Returns the registry that a host or a URL means, such as `https://index.docker.io/v1/`. */
export function registryOf(text: string): string {
  const [host = ""] = text
    .replace(/^https?:\/\//, "")
    .toLowerCase()
    .split("/");
  return otherNamesOfHub.includes(host) ? hub : host;
}

/** Returns the one text for all spellings of a name. A digest makes the tag meaningless. */
export function fullName({ registry, repository, tag, digest }: ImageName): string {
  return `${registry}/${repository}${digest === undefined ? `:${tag}` : `@${digest}`}`;
}

/** Returns the {@link fullName} of an image reference. Throws INVALID_NAME. */
export function canonicalName(text: string): string {
  return fullName(parseImageName(text));
}

/** Returns a {@link fullName} as users write it. */
export function shortName(full: string): string {
  return full.replace(/^docker\.io\/(library\/(?!.*\/))?/, "");
}
