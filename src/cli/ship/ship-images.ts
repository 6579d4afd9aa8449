// Builds images with the user's Docker or Podman, and uploads those that are in no registry to the cluster.
// Commands import this module lazily, to keep zod and the tar library out of CLI startup.

import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { isAbsolute, join } from "node:path";
import type { ServiceSpecInput } from "../../api/index.ts";
import {
  canonicalName,
  parseImageName,
  shippedIdOf,
  shippedReference,
} from "../../containers/images/registry/index.ts";
import { WeftError } from "../../core/index.ts";
import type { Build } from "../compose/index.ts";
import type { CliContext } from "../context.ts";
import type { RegistryOptions } from "../options/registry-options.ts";
import { Builder } from "./builder.ts";
import { type SavedImage, saveImage, uploadImage } from "./saved-image.ts";

export interface ShipOptions extends RegistryOptions {
  /** False for `--no-build`. */
  readonly build?: boolean;
  /** Builds and pins images, but uploads nothing. */
  readonly dryRun?: boolean;
}

/** Where a service's image comes from. Without `build`, the builder already has it. */
interface Source {
  readonly image: string;
  readonly build?: Build;
}

/** Prefix of the constraint that keeps a shipped image on nodes that can run it. */
const architectureConstraint = "node.platform.arch == ";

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
  return withScratchDir(async (scratch) => {
    const bySource = new Map<string, SavedImage>();
    const byService = new Map<string, SavedImage>();
    for (const [service, { image, build }] of sources) {
      const key = JSON.stringify(
        build === undefined ? image : [build.context, build.options, build.inlineDockerfile],
      );
      if (build !== undefined && !bySource.has(key)) await builder.build(image, build);
      const saved = bySource.get(key) ?? (await saveImage(builder, image, scratch));
      checkArchitecture(saved, architectures);
      bySource.set(key, saved);
      byService.set(service, { ...saved, name: image });
    }
    if (options.dryRun !== true) for (const image of bySource.values()) await uploadImage(context, image);
    return services.map((spec) => pinned(spec, byService.get(spec.Name)));
  });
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
): Promise<ReadonlyMap<string, Source>> {
  const images = services.flatMap(({ Name, Container }) => {
    const image = Container?.Command?.Image;
    return image === undefined || parseImageName(image).digest !== undefined ? [] : { service: Name, image };
  });
  const buildOfImage = (name: string) =>
    images.flatMap(({ service, image }) => (canonicalName(image) === name && builds.get(service)) || [])[0];
  const mayPin = options.resolveImage !== false && options.resolveImage !== "never";
  const sources = new Map<string, Source>();
  /** Images that are probably in a registry too, where Swarm would get them. */
  const overridden = new Set<string>();
  for (const { service, image } of images) {
    const build = builds.get(service) ?? buildOfImage(canonicalName(image));
    if (build === undefined) {
      if (mayPin && (await builder?.isLocalOnly(image))) sources.set(service, { image });
      continue;
    }
    const obstacle = buildObstacle(build, builder, options);
    if (obstacle === undefined && image.includes("/")) overridden.add(image);
    if (obstacle === undefined) sources.set(service, { image, build });
    else if (!build.canPull)
      throw new WeftError(
        "BUILD_FAILED",
        `cannot build service ${service}: ${obstacle}. To pull an image instead, set the image key`,
      );
    else if (options.build !== false)
      await context.printWarnings([
        `service ${service} will pull ${image} instead of building it: ${obstacle}`,
      ]);
  }
  if (overridden.size > 0)
    await context.printWarnings([
      `building ${[...overridden].join(", ")} from source. To pull instead, use --no-build`,
    ]);
  return sources;
}

function buildObstacle(
  { context, file, inlineDockerfile }: Build,
  builder: Builder | undefined,
  options: ShipOptions,
): string | undefined {
  if (options.build === false) return "--no-build is set";
  if (isAbsolute(context) && !existsSync(context)) return `build context ${context} does not exist`;
  // With `build: .`, the context exists even if only the Compose file was copied to the server.
  const files =
    file === undefined
      ? ["Dockerfile", "dockerfile", "Containerfile"].map((name) => join(context, name))
      : [file];
  if (isAbsolute(context) && inlineDockerfile === undefined && !files.some(existsSync))
    return `${files[0]} does not exist`;
  return builder === undefined ? "neither Docker nor Podman is available on this machine" : undefined;
}

function checkArchitecture({ name, architecture }: SavedImage, available: ReadonlySet<string>): void {
  const [first] = available;
  if (first === undefined || available.has(architecture)) return;
  throw new WeftError(
    "IMAGE_UNAVAILABLE",
    `image ${name} is built for ${architecture}, but the cluster's nodes are ${[...available].join(" and ")}. Set platform: linux/${first} in the Compose file, or build with --platform linux/${first}`,
  );
}

function pinned(spec: ServiceSpecInput, image: SavedImage | undefined): ServiceSpecInput {
  if (image === undefined) return spec;
  const Command = { ...spec.Container?.Command, Image: shippedReference(image.name, image.id) };
  const constraints = new Set(spec.Constraints).add(`${architectureConstraint}${image.architecture}`);
  return { ...spec, Constraints: [...constraints], Container: { ...spec.Container, Command } };
}

/** Runs `work` with a temporary directory. It can hold gigabytes, so it is removed even on Ctrl-C. */
async function withScratchDir<T>(work: (dir: string) => Promise<T>): Promise<T> {
  const dir = mkdtempSync(join(tmpdir(), "weft-images-"));
  const cleanUp = () => {
    process.off("SIGINT", interrupt).off("SIGTERM", interrupt);
    rmSync(dir, { recursive: true, force: true });
  };
  const interrupt = (signal: NodeJS.Signals) => {
    cleanUp();
    process.kill(process.pid, signal);
  };
  process.on("SIGINT", interrupt).on("SIGTERM", interrupt);
  return work(dir).finally(cleanUp);
}
