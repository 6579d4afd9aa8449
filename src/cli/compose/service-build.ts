// Translates a service's `build` section (compose-spec, build.md) into options for `docker build`.

import { resolve } from "node:path";
import { type ComposeNode, changeAt } from "./compose-node.ts";
import type { ComposeValue } from "./compose-value.ts";
import type { StackContext } from "./declarations.ts";
import { type Variables, variableIn } from "./interpolate.ts";
import { asMapping } from "./merge.ts";

/** How to build one service's image. */
export interface Build {
  /** An absolute path or a URL. */
  readonly context: string;
  /** Options that both Docker and Podman accept. */
  readonly options: readonly string[];
  /** Unset if the builder looks for the default file in the context. */
  readonly file: string | undefined;
  readonly inlineDockerfile: string | undefined;
  /** Whether the service names an image, which can be pulled if it can't be built. */
  readonly canPull: boolean;
}

/** Keys whose value, or each item of it, is passed to an option. */
const valueOptions = {
  target: "--target",
  network: "--network",
  shm_size: "--shm-size",
  cache_from: "--cache-from",
  cache_to: "--cache-to",
  tags: "--tag",
};
/** Keys that hold a mapping or a `KEY=VALUE` list. */
const pairOptions = { labels: "--label", additional_contexts: "--build-context", ssh: "--ssh" };
const flagOptions = { no_cache: "--no-cache", pull: "--pull" };

/** Returns the builds of a Compose file, keyed by full service name. */
export function buildsOf(
  file: ComposeValue,
  { stack, variables }: Pick<StackContext, "stack" | "variables">,
): ReadonlyMap<string, Build> {
  const builds = new Map<string, Build>();
  for (const [key, service] of file.get("services")?.entries() ?? []) {
    const build = buildOf(service, variables);
    if (build !== undefined) builds.set(`${stack}_${key}`, build);
  }
  return builds;
}

function buildOf(service: ComposeValue, variables: Variables): Build | undefined {
  const build = service.get("build");
  if (build === undefined) return undefined;
  const canPull = service.get("image") !== undefined;
  if (service.get("pull_policy")?.text() === "always" && canPull) return undefined;
  const context = build.get("context")?.text() ?? "";
  const inlineDockerfile = build.get("dockerfile_inline")?.text();
  const dockerfile = build.get("dockerfile");
  if (inlineDockerfile !== undefined) dockerfile?.reject("cannot be combined with dockerfile_inline");
  const file = dockerfile?.parse((path) => (isUrl(context) ? path : resolve(context, path)));
  // Only one platform is shipped. If there are several, the builder's default applies.
  const platforms = build.get("platforms")?.texts() ?? [];
  const platform = service.get("platform")?.text() ?? (platforms.length === 1 ? platforms[0] : undefined);
  const options = [
    ...(file ? [`--file=${file}`] : []),
    ...(platform ? [`--platform=${platform}`] : []),
    ...optionsOf(build, variables),
  ];
  // Swarm ignores `build`, so an unsupported key must not reject a file that has an image to pull.
  const unsupported = build.unread().find(({ path }) => !path.at(-1)?.startsWith("x-"));
  if (unsupported === undefined || !canPull) return { context, options, file, inlineDockerfile, canPull };
  unsupported.warn("unsupported key. The image will not be built");
  build.entries(); // marks all keys as read
  return undefined;
}

function optionsOf(build: ComposeValue, variables: Variables): readonly string[] {
  const options: string[] = [];
  const pairsOf = (key: string) => build.get(key)?.pairs() ?? [];
  for (const [name, value = variableIn(variables, name)] of pairsOf("args"))
    if (value !== undefined) options.push(`--build-arg=${name}=${value}`);
  for (const [name, address] of pairsOf("extra_hosts"))
    options.push(`--add-host=${address === undefined ? name : `${name}:${address}`}`);
  for (const [key, option] of Object.entries(valueOptions))
    for (const value of build.get(key)?.texts() ?? []) options.push(`${option}=${value}`);
  for (const [key, option] of Object.entries(pairOptions))
    for (const [name, value] of pairsOf(key))
      options.push(`${option}=${value === undefined ? name : `${name}=${value}`}`);
  for (const [key, option] of Object.entries(flagOptions)) if (build.get(key)?.flag()) options.push(option);
  return options;
}

/** Returns the image name for a service that has only `build`. Like Compose, uses `STACK-SERVICE`. */
export function defaultImageName(stack: string, key: string): string {
  return (`${stack}-${key}`.toLowerCase().match(/[a-z0-9]+/g) ?? []).join("-");
}

/** Converts a `build` section to the long syntax with absolute paths, so that it can be merged. */
export function normalizeBuild(
  build: ComposeNode,
  absolute: (path: ComposeNode) => ComposeNode,
): ComposeNode {
  const context = (node: ComposeNode) => (node.form === "text" && isUrl(node.text) ? node : absolute(node));
  if (build.form === "text")
    return { ...build, form: "mapping", members: new Map([["context", context(build)]]) };
  return changeAt(build, ["*"], (node, key) => {
    if (key === "additional_contexts") return changeAt(asMapping(node), ["*"], context);
    return key === "context" ? context(node) : node;
  });
}

/** Defaults each build context to the project directory. Call this after merging all files. */
export function withDefaultContexts(root: ComposeNode, dir: string): ComposeNode {
  return changeAt(root, ["services", "*", "build"], (build) => {
    if (build.form !== "mapping") return build;
    const context: ComposeNode = { form: "text", text: dir, place: build.place };
    return { ...build, members: new Map([["context", context], ...build.members]) };
  });
}

function isUrl(context: string): boolean {
  return /^([a-z-]+:\/\/|git@)/.test(context);
}
