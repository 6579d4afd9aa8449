// Image references: [REGISTRY/]REPOSITORY[:TAG][@DIGEST] (github.com/distribution/reference, "Grammar").

import { WeftError } from "../../../core/index.ts";

/** A parsed image reference, with defaults applied. */
export interface ImageName {
  /** Host with an optional port. */
  readonly registry: string;
  readonly repository: string;
  /** Undefined only if the name has a digest. */
  readonly tag: string | undefined;
  readonly digest: string | undefined;
}

/** Docker Hub, the default registry. */
export const hub = "docker.io";
const hubAliases = ["index.docker.io", "registry-1.docker.io"];

/** The reserved registry name of images that are shipped through the managers. It is never contacted. */
export const shippedRegistry = "weft.local";

/** Prefix of the constraint that keeps a shipped image on nodes that can run it. */
export const architectureConstraint = "node.platform.arch == ";

/** Docker doesn't download a layer again while another image has it unpacked. */
export const incompleteImageAdvice =
  "remove it and the images that share its layers, then pull or build it again";

const registryPattern = /^([a-z0-9][a-z0-9.-]*|\[[0-9a-f:]+\])(:\d{1,5})?$/i;
const componentPattern = /^[a-z0-9]+(?:(?:\.|_{1,2}|-+)[a-z0-9]+)*$/;
const maxNameLength = 255;

/** Parses an image reference. Throws INVALID_NAME. */
export function parseImageName(text: string): ImageName {
  const [, path = "", tag, digest] =
    /^([^@]+?)(?::(\w[\w.-]{0,127}))?(?:@(sha256:[0-9a-f]{64}))?$/.exec(text) ?? [];
  const [first = "", ...others] = path.split("/");
  const hasRegistry = others.length > 0 && (/[.:]/.test(first) || first === "localhost");
  const components = hasRegistry ? others : [first, ...others];
  const isValid =
    path.length <= maxNameLength &&
    (!hasRegistry || registryPattern.test(first)) &&
    components.every((component) => componentPattern.test(component));
  if (!isValid)
    throw new WeftError(
      "INVALID_NAME",
      `invalid image name ${JSON.stringify(text)}: expected a lowercase name such as nginx:1.27 or example.org/team/app:2`,
      { details: { image: text } },
    );
  const registry = hasRegistry ? registryOf(first) : hub;
  const repository = [...(registry === hub && components.length === 1 ? ["library"] : []), ...components];
  return { registry, repository: repository.join("/"), tag: tag ?? (digest ? undefined : "latest"), digest };
}

/** Normalizes a host or URL, such as `https://index.docker.io/v1/`, to a registry name. */
export function registryOf(text: string): string {
  const [host = ""] = text
    .replace(/^https?:\/\//, "")
    .toLowerCase()
    .split("/");
  return hubAliases.includes(host) ? hub : host;
}

/** Returns the name that Docker uses for a registry's credentials. */
export function serverAddress(registry: string): string {
  return registry === hub ? "https://index.docker.io/v1/" : registry;
}

/**
 * Whether a registry's error means that a tag doesn't exist. skopeo and Docker report that only as text. Docker Hub
 * denies access to unknown repositories, which is conclusive only for official images, since those are never private.
 */
export function isMissingTag({ registry, repository }: ImageName, reason: string): boolean {
  const isOfficial = registry === hub && repository.startsWith("library/");
  return /manifest unknown|name unknown/i.test(reason) || (isOfficial && /resource is denied/.test(reason));
}

/** Pins an image by ID for a service spec, as in `weft.local/app:latest@sha256:…`. Throws INVALID_NAME. */
export function shippedReference(name: string, id: string): string {
  const { repository, tag } = parseImageName(name);
  return `${shippedRegistry}/${repository.replace(/^library\//, "")}:${tag}@${id}`;
}

/** Returns the image ID in a {@link shippedReference}, or undefined for any other name. */
export function shippedIdOf(text: string | undefined): string | undefined {
  return text?.startsWith(`${shippedRegistry}/`) ? parseImageName(text).digest : undefined;
}

/** Returns a shipped image's name on a node. It is a tag because `docker load` doesn't record digests. */
export function shippedTag(id: string): string {
  return `${shippedRegistry}/shipped:${id.replace("sha256:", "")}`;
}

/** Returns the name under which Docker or Podman knows a service's image. */
export function engineImageName(text: string): string {
  const id = shippedIdOf(text);
  return id === undefined ? text : shippedTag(id);
}

/** Returns the canonical, fully qualified name. A digest takes precedence over the tag. */
export function fullName({ registry, repository, tag, digest }: ImageName): string {
  if (registry === shippedRegistry && digest !== undefined) return shippedTag(digest);
  return `${registry}/${repository}${digest === undefined ? `:${tag}` : `@${digest}`}`;
}

/** Returns the {@link fullName} of an image reference. Throws INVALID_NAME. */
export function canonicalName(text: string): string {
  return fullName(parseImageName(text));
}

/** Abbreviates a {@link fullName} to its familiar form, without the Docker Hub prefix. */
export function shortName(full: string): string {
  return full.replace(/^docker\.io\/(library\/(?!.*\/))?/, "");
}
