// Translates a service's `build` section (compose-spec, build.md) into options for `docker build`.

import { resolve } from "node:path";
import { type ComposeNode, changeAt } from "./compose-node.ts";
import type { ComposeValue } from "./compose-value.ts";
import { type StackContext, secretKeyOf } from "./declarations.ts";
import { type Variables, variableIn } from "./interpolate.ts";
import { asMapping } from "./merge.ts";
import { serviceName } from "./service-name.ts";
import { isNoOp } from "./unsupported-keys.ts";

/** How to build one service's image. */
export interface Build {
  readonly service: string;
  /** An absolute path or a URL. */
  readonly context: string;
  /** Options that both Docker and Podman accept. */
  readonly options: readonly string[];
  /** Unset if the builder looks for the default file in the context. */
  readonly file: string | undefined;
  readonly inlineDockerfile: string | undefined;
  /** Whether the service names an image, which can be pulled if it can't be built. */
  readonly canPull: boolean;
  /** A key that weft can't pass to the builder, which makes the build impossible. */
  readonly unsupportedKey?: string;
  /** The `pull_policy`. With `missing` and `never`, an existing image is used instead of building. */
  readonly policy: "unset" | "build" | "missing" | "never";
  /** Additional names for the image. */
  readonly tags: readonly string[];
  /** Other services' builds that this one uses, keyed by build context name. */
  readonly bases: Readonly<Record<string, Build>>;
  /** Variables that hold build secrets. */
  readonly env: Readonly<Record<string, string | undefined>>;
}

/** Keys whose value, or each item of it, is passed to an option. */
const valueOptions = {
  target: "--target",
  network: "--network",
  shm_size: "--shm-size",
  cache_from: "--cache-from",
  cache_to: "--cache-to",
};
/** Keys that hold a mapping or a `KEY=VALUE` list. */
const pairOptions = { labels: "--label", ssh: "--ssh" };
const flagOptions = { no_cache: "--no-cache", pull: "--pull" };
/** `always` builds only if there is no image to pull. */
const policies = {
  build: "build",
  always: "build",
  missing: "missing",
  if_not_present: "missing",
  never: "never",
} as const;

type Project = Pick<StackContext, "stack" | "variables">;

/** Returns the builds of a Compose file, keyed by full service name. */
export function buildsOf(file: ComposeValue, project: Project): ReadonlyMap<string, Build> {
  const builds = (file.get("services")?.entries() ?? []).flatMap(
    ([key]) => buildOf(file, project, key) ?? [],
  );
  return new Map(builds.map((build) => [build.service, build]));
}

/** `users` are the services whose builds are waiting for this one. */
function buildOf(
  file: ComposeValue,
  project: Project,
  key: string,
  users: readonly string[] = [],
): Build | undefined {
  const service = file.get("services")?.get(key);
  const build = service?.get("build");
  if (service === undefined || build === undefined || users.includes(key)) return undefined;
  const canPull = service.get("image") !== undefined;
  const pull = pullPolicyOf(service.get("pull_policy"));
  if (pull === "always" && canPull) return undefined;
  const context = build.get("context")?.text() ?? "";
  const inlineDockerfile = build.get("dockerfile_inline")?.text();
  const dockerfile = build.get("dockerfile");
  if (inlineDockerfile !== undefined) dockerfile?.reject("cannot be combined with dockerfile_inline");
  const path = dockerfile?.parse((text) => (isUrl(context) ? text : resolve(context, text)));
  // Only one platform is shipped. If there are several, the builder's default applies.
  const platforms = build.get("platforms")?.texts() ?? [];
  const platform = service.get("platform")?.text() ?? (platforms.length === 1 ? platforms[0] : undefined);
  const secrets = (build.get("secrets")?.items() ?? []).flatMap((item) => secretOf(item, file) ?? []);
  const options = [
    ...(path ? [`--file=${path}`] : []),
    ...(platform ? [`--platform=${platform}`] : []),
    ...secrets.map(({ option }) => option),
    ...optionsOf(build, project.variables),
  ];
  const bases: Record<string, Build> = {};
  for (const [name, value] of build.get("additional_contexts")?.entries() ?? []) {
    const other = /^service:(.+)/.exec(value.text())?.[1];
    const base = other && buildOf(file, project, other, [...users, key]);
    if (other === undefined) options.push(`--build-context=${name}=${value.text()}`);
    else if (base && base.unsupportedKey === undefined) bases[name] = base;
    else value.reject(`service ${other} must be enabled and have a build that doesn't depend on this one`);
  }
  const variables = secrets.flatMap(({ variable }) => variable ?? []);
  const result: Build = {
    service: serviceName(project.stack, key),
    context,
    options,
    file: path,
    inlineDockerfile,
    canPull,
    policy: pull === undefined ? "unset" : policies[pull],
    tags: build.get("tags")?.texts() ?? [],
    bases,
    env: Object.fromEntries(variables.map((name) => [name, variableIn(project.variables, name)])),
  };
  // Swarm ignores `build`, so an unsupported key must not reject a file that has an image to pull.
  const unsupported = build.unread().find((value) => !isNoOp(value));
  if (unsupported === undefined || !canPull) return result;
  build.entries(); // marks all keys as read
  return { ...result, unsupportedKey: unsupported.path.join(".") };
}

/** Each deploy counts as a due refresh, so the periodic policies are the same as `always`. */
function pullPolicyOf(policy: ComposeValue | undefined): keyof typeof policies | undefined {
  if (/^(refresh|daily|weekly|every_\w+)$/.test(policy?.text() ?? "")) return "always";
  return policy?.oneOf("build", "always", "missing", "if_not_present", "never");
}

function secretOf(item: ComposeValue, file: ComposeValue): { option: string; variable?: string } | undefined {
  const key = secretKeyOf(item);
  const id = (item.form === "mapping" && item.get("target")?.text()) || key;
  const declared = file.get("secrets")?.get(key);
  const [path, variable] = [declared?.get("file")?.text(), declared?.get("environment")?.text()];
  if (path !== undefined) return { option: `--secret=id=${id},src=${path}` };
  if (variable !== undefined) return { option: `--secret=id=${id},env=${variable}`, variable };
  return item.reject(`secret ${key} must be declared with file or environment`);
}

/** Whether only builds use a secret, in which case it must stay on this machine. */
export function isBuildSecret(file: ComposeValue, key: string): boolean {
  const services = (file.get("services")?.entries() ?? []).map(([, service]) => service);
  const uses = (owner?: ComposeValue) => owner?.get("secrets")?.items().map(secretKeyOf).includes(key);
  return !services.some(uses) && services.some((service) => uses(service.get("build")));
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
  return /^([a-z-]+:\/\/|git@|service:)/.test(context);
}
