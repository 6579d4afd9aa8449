// Builds images with the user's Docker or Podman, and uploads those that are in no registry to the cluster.
// Commands import this module lazily, to keep zod and the tar library out of CLI startup.

import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { isAbsolute, join } from "node:path";
import type { ImageSource, LocalImage, ServiceSpecInput } from "../../api/index.ts";
import {
  architectureConstraint,
  canonicalName,
  incompleteImageAdvice,
  parseImageName,
  shippedIdOf,
  shippedReference,
} from "../../containers/images/registry/index.ts";
import { WeftError } from "../../core/index.ts";
import type { Build } from "../compose/index.ts";
import type { CliContext } from "../framework/context.ts";
import { type RegistryOptions, registryAccess } from "../options/registry-options.ts";
import { Builder } from "./builder.ts";
import { type SavedImage, saveImage } from "./saved-image.ts";
import { uploadImage } from "./upload-image.ts";
import { withCleanup } from "./with-cleanup.ts";

export interface ShipOptions extends RegistryOptions {
  /** True for `--build`, and false for `--no-build`. */
  readonly build?: boolean;
  /** Builds and pins images, but uploads nothing and moves no tags. */
  readonly dryRun?: boolean;
  /** Receives the pinned services before the first upload, which it can prevent by throwing. */
  readonly beforeUpload?: (services: ServiceSpecInput[]) => Promise<unknown>;
}

/** Where a service's image comes from. Without `build`, the builder already has it. */
interface Source {
  readonly image: string;
  readonly build?: Build;
}

/**
 * Builds and uploads the services' local images, and returns the services with those images pinned by content.
 * `builds` is keyed by service name. Throws BUILD_FAILED or IMAGE_UNAVAILABLE.
 */
export async function shipImages(
  context: CliContext,
  services: readonly ServiceSpecInput[],
  builds: ReadonlyMap<string, Build>,
  options: ShipOptions,
): Promise<ServiceSpecInput[]> {
  const builder = await Builder.find(context.environment);
  const sources = await findSources(context, builder, services, builds, options);
  if (builder === undefined || sources.size === 0) return [...services];
  const nodes = await context.client.nodes(); // fail before a long build if this is not a manager
  const architectures = new Set(nodes.flatMap(({ Machine }) => Machine?.Architecture ?? []));
  const buildOnce = buildRunner(builder, options.dryRun ? [] : [...sources.values()]);
  return withScratchDir(async (scratch) => {
    const byTag = new Map<string, SavedImage>();
    const shipped = new Map(services.map((spec) => [spec.Name, spec]));
    for (const [spec, { image, build }] of sources) {
      const tag = build === undefined ? image : await buildOnce(build);
      const saved = byTag.get(tag) ?? (await saveImage(context, builder, tag, scratch));
      if (saved === undefined) {
        const problem = `the local copy of image ${image} is incomplete`;
        const isInRegistry =
          build === undefined &&
          (await sourceOf(context, { Name: image, Id: "", Origin: "unknown" })).InRegistry;
        if (!isInRegistry)
          throw new WeftError("IMAGE_UNAVAILABLE", `${problem}. To fix it, ${incompleteImageAdvice}`);
        await context.printWarnings([`service ${spec.Name} will use the registry's image: ${problem}`]);
        continue;
      }
      checkArchitecture(image, saved.architecture, architectures);
      byTag.set(tag, saved);
      shipped.set(spec.Name, pinned(spec, image, saved));
    }
    if (options.dryRun) return [...shipped.values()];
    if (byTag.values().some(({ isStored }) => !isStored)) await options.beforeUpload?.([...shipped.values()]);
    // Offering a stored image too keeps it from expiring before the deploy, and completes the other managers' copies.
    for (const [tag, saved] of byTag) await uploadImage(context, tag, saved);
    return [...shipped.values()];
  });
}

/**
 * Returns a function that runs a build after its bases, and resolves to the image's tag. Identical builds run
 * once, and get all of their names in `named`, or a scratch tag if they have none.
 */
function buildRunner(builder: Builder, named: readonly Source[]): (build: Build) => Promise<string> {
  const keyOf = (one: Build) => JSON.stringify([one.context, one.options, one.inlineDockerfile, one.bases]);
  const built = new Map<string, string>();
  return async function buildOnce(build): Promise<string> {
    const [tag = `localhost/weft-build:${build.service}`, ...aliases] = new Set(
      named.flatMap((one) =>
        one.build && keyOf(one.build) === keyOf(build) ? [one.image, ...one.build.tags] : [],
      ),
    );
    const previous = built.get(keyOf(build));
    if (previous !== undefined) return previous;
    const options = [...aliases.map((alias) => `--tag=${alias}`), ...build.options];
    for (const [name, base] of Object.entries(build.bases))
      options.push(`--build-context=${name}=docker-image://${await buildOnce(base)}`);
    await builder.build(tag, { ...build, options });
    built.set(keyOf(build), tag);
    return tag;
  };
}

/** Like {@link shipImages}, for one service. Pass `previousImage` when replacing its image. */
export async function shipImage(
  context: CliContext,
  spec: ServiceSpecInput,
  options: RegistryOptions,
  previousImage?: string,
): Promise<ServiceSpecInput> {
  const isReplaced =
    shippedIdOf(previousImage) !== undefined && shippedIdOf(spec.Container?.Command?.Image) === undefined;
  const Constraints = spec.Constraints?.filter(
    (one) => !(isReplaced && one.startsWith(architectureConstraint)),
  );
  const [shipped = spec] = await shipImages(context, [{ ...spec, Constraints }], new Map(), options);
  return shipped;
}

/** Decides which services need their image shipped. The others pull theirs. */
async function findSources(
  context: CliContext,
  builder: Builder | undefined,
  services: readonly ServiceSpecInput[],
  builds: ReadonlyMap<string, Build>,
  options: ShipOptions,
): Promise<ReadonlyMap<ServiceSpecInput, Source>> {
  const images = services.flatMap((spec) => {
    const image = spec.Container?.Command?.Image;
    return image === undefined || parseImageName(image).digest !== undefined ? [] : { spec, image };
  });
  const buildOfImage = (name: string) =>
    images.flatMap(({ spec, image }) => (canonicalName(image) === name && builds.get(spec.Name)) || [])[0];
  const mayPin = options.resolveImage !== false && options.resolveImage !== "never";
  const sources = new Map<ServiceSpecInput, Source>();
  const isShipped = new Map<string, boolean>();
  for (const { spec, image } of images) {
    const build = builds.get(spec.Name) ?? buildOfImage(canonicalName(image));
    if (build === undefined) {
      if (mayPin && !isShipped.has(image))
        isShipped.set(image, await shipsLocalCopy(context, builder, image));
      if (isShipped.get(image)) sources.set(spec, { image });
      continue;
    }
    if (options.build !== false && (await builder?.reuse(image, build))) {
      sources.set(spec, { image });
      continue;
    }
    const obstacle = buildObstacle(build, builder, options, context.environment.env);
    if (obstacle === undefined) sources.set(spec, { image, build });
    else if (!mayPull(build, obstacle, options))
      throw new WeftError(
        "BUILD_FAILED",
        `cannot build service ${spec.Name}: ${obstacle.reason}. To pull an image instead, ${build.canPull ? "set pull_policy: always, or pass --no-build" : "set the image key"}`,
      );
    else if (obstacle.kind !== "turned-off")
      await context.printNotes([
        `service ${spec.Name} will pull ${image} instead of building it: ${obstacle.reason}`,
      ]);
  }
  // These images are probably in a registry too, where Swarm would get them.
  const overridden = new Set(
    [...sources.values()].flatMap(({ image, build }) => (build && image.includes("/") ? image : [])),
  );
  if (overridden.size > 0)
    await context.printNotes([
      `building ${[...overridden].join(", ")} from source. To pull instead, use --no-build`,
    ]);
  return sources;
}

async function shipsLocalCopy(
  context: CliContext,
  builder: Builder | undefined,
  image: string,
): Promise<boolean> {
  const local = await builder?.localImage(image);
  if (local === undefined) return false;
  const { Ship, Warnings } = await sourceOf(context, local);
  await context.printWarnings(Warnings);
  return Ship;
}

/** The manager decides, since it may reach registries that this machine can't. */
async function sourceOf(context: CliContext, image: LocalImage): Promise<ImageSource> {
  const { AuthConfigs } = await registryAccess(context, [image.Name], {});
  return context.client.imageSource({ ...image, AuthConfig: AuthConfigs[0] });
}

/** A registry's image may be older than the source, so it stands in only on request, or where there is no source. */
function mayPull({ canPull, policy }: Build, { kind }: BuildObstacle, options: ShipOptions): boolean {
  if (!canPull) return false;
  if (kind === "turned-off" || policy === "missing") return true;
  return kind === "no-source" && policy === "unset" && options.build !== true;
}

/** Why an image isn't built. */
interface BuildObstacle {
  readonly kind: "turned-off" | "no-source" | "cannot-build";
  readonly reason: string;
}

function buildObstacle(
  { context, file, inlineDockerfile, unsupportedKey }: Build,
  builder: Builder | undefined,
  options: ShipOptions,
  env: CliContext["environment"]["env"],
): BuildObstacle | undefined {
  if (options.build === false) return { kind: "turned-off", reason: "--no-build is set" };
  if (env.WEFT_BUILDER === "none") return { kind: "turned-off", reason: "WEFT_BUILDER is none" };
  if (isAbsolute(context) && !existsSync(context))
    return { kind: "no-source", reason: `build context ${context} does not exist` };
  // With `build: .`, the context exists even if only the Compose file was copied to the server.
  const defaults = ["Dockerfile", "dockerfile", "Containerfile"].map((name) => join(context, name));
  const files = file === undefined ? defaults : [file];
  if (isAbsolute(context) && inlineDockerfile === undefined && !files.some(existsSync))
    return {
      kind: defaults.some(existsSync) ? "cannot-build" : "no-source",
      reason: `${files[0]} does not exist`,
    };
  if (unsupportedKey !== undefined)
    return { kind: "cannot-build", reason: `${unsupportedKey} is not supported` };
  if (builder === undefined)
    return { kind: "cannot-build", reason: "neither Docker nor Podman is available on this machine" };
  return undefined;
}

function checkArchitecture(name: string, architecture: string, available: ReadonlySet<string>): void {
  const [first] = available;
  if (first === undefined || available.has(architecture)) return;
  throw new WeftError(
    "IMAGE_UNAVAILABLE",
    `image ${name} is built for ${architecture}, but the cluster's nodes are ${[...available].join(" and ")}. Set platform: linux/${first} in the Compose file, or build with --platform linux/${first}`,
  );
}

function pinned(spec: ServiceSpecInput, name: string, image: SavedImage): ServiceSpecInput {
  const Command = { ...spec.Container?.Command, Image: shippedReference(name, image.id) };
  const constraints = new Set(spec.Constraints).add(`${architectureConstraint}${image.architecture}`);
  return { ...spec, Constraints: [...constraints], Container: { ...spec.Container, Command } };
}

/** Runs `work` with a temporary directory, which can hold gigabytes. */
function withScratchDir<T>(work: (dir: string) => Promise<T>): Promise<T> {
  const dir = mkdtempSync(join(tmpdir(), "weft-images-"));
  return withCleanup(
    () => work(dir),
    () => rmSync(dir, { recursive: true, force: true }),
  );
}
