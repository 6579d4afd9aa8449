import { join } from "node:path";
import type { Readable } from "node:stream";
import {
  type AuthConfig,
  type Filters,
  filterBy,
  flagFilter,
  hasLabel,
  type Image,
  type ImageImport,
  type ImageLoad,
  type ImageOperations,
  type ImagePull,
  type ImageRemoval,
  type PullProgress,
  type ShippedImage,
  shippedImageOf,
} from "../../api/index.ts";
import {
  type Clock,
  type Id,
  isWeftError,
  type Jobs,
  KeyedLock,
  shortId,
  WeftError,
} from "../../core/index.ts";
import type { Store } from "../../core/store/index.ts";
import { confinedInput } from "../runtime/index.ts";
import { mountableArchive, saveArchive, unpackArchive } from "./archives.ts";
import { findImage, lookUp, pruneImages, putImage, removeImage, type UsersOf } from "./image-catalog.ts";
import { type ImageRecord, imageTable, imageView, isTag } from "./image-record.ts";
import { LayerStore } from "./layer-store.ts";
import { type NodeHelpers, withNodeLogin } from "./node-login.ts";
import { type OnStep, progressOf } from "./pull-progress.ts";
import { checkPullFits } from "./pull-size.ts";
import { type ImageSource, Registries, type RegistryConfig } from "./registries.ts";
import {
  fullName,
  hub,
  type ImageName,
  incompleteImageAdvice,
  parseImageName,
  shippedRegistry,
  shortName,
} from "./registry/index.ts";
import { withRetries } from "./registry-faults.ts";
import { type ImageArchive, sharedLayerCount } from "./shipped-archive.ts";
import { Skopeo } from "./skopeo.ts";
import { StoreChanges } from "./store-changes.ts";
import { checkFreeSpace, unpack } from "./unpack.ts";

/** Access to images in the local Docker Engine. */
export interface LocalDocker {
  /** Returns an image's ID, repo digests and build time, or undefined if it is missing or Docker is unreachable. */
  find(
    name: string,
  ): Promise<
    { readonly id: string; readonly digests: readonly string[]; readonly created?: number } | undefined
  >;
  /** Streams an image in `docker save` format. Throws ENGINE. */
  save(id: string, signal: AbortSignal): Promise<Readable>;
}

/** An image that was pulled for a task and is not currently used by any container. */
export interface UnusedImage {
  readonly id: string;
  /** Canonical names, deduplicated. */
  readonly names: readonly string[];
  /** Set for an upload that no deploy has used yet. */
  readonly awaitsDeploy?: boolean;
  remove(): Promise<void>;
}

/** An image in this host's store, ready to be shipped. */
export interface ExportedImage extends ShippedImage {
  /** Streams one of `layers`, uncompressed. */
  readLayer(layer: string): AsyncIterable<Buffer>;
}

export interface ImagesInit {
  /** The controller's root directory. Its `run` subdirectory is a tmpfs. */
  readonly root: string;
  readonly records: Pick<Store, "get" | "range" | "transact">;
  readonly config: RegistryConfig;
  readonly helpers?: NodeHelpers;
  readonly docker: LocalDocker;
  readonly usersOf: UsersOf;
  readonly clock: Clock;
  readonly jobs: Jobs;
}

/**
 * Manages this host's images. An image exists once its record is committed; anything left behind by an
 * uncommitted pull is cleaned up.
 */
export class Images implements ImageOperations {
  readonly #init: ImagesInit;
  readonly #store: LayerStore;
  readonly #registries: Registries;
  readonly #changes: StoreChanges;
  /** Deduplicates pulls, since a service's tasks all request the same image concurrently. */
  readonly #pulls = new KeyedLock();

  constructor(init: ImagesInit) {
    const { root, records, config, clock, jobs } = init;
    const store = new LayerStore(join(root, "images"));
    const skopeo = new Skopeo(store.dir, join(root, "run/images"), clock);
    this.#init = init;
    this.#store = store;
    this.#registries = new Registries(skopeo, config, jobs);
    this.#changes = new StoreChanges({
      records,
      store,
      skopeo,
      clock,
      job: jobs.add("unused image layer cleanup"),
    });
  }

  /** See {@link StoreChanges.restore}. */
  restore(): Promise<void> {
    return this.#changes.restore();
  }

  /** Aborts all in-flight pulls. */
  close(): Promise<void> {
    return this.#changes.close(new WeftError("ABORTED", "the daemon is shutting down"));
  }

  /** Finds an image by name or ID. Throws IMAGE_NOT_FOUND or INVALID_NAME. */
  find(reference: string): ImageRecord {
    return findImage(this.#init.records, reference);
  }

  /** Returns an image's layer directories, top layer first. Throws IMAGE_NOT_FOUND. */
  layersOf(id: Id): readonly string[] {
    const image = imageTable.get(this.#init.records, id);
    if (image !== undefined) return image.layers.map((layer) => this.#store.filesOf(layer));
    throw new WeftError(
      "IMAGE_NOT_FOUND",
      `image ${shortId(id)} no longer exists. Pull it again, or remove the container`,
    );
  }

  images(filters: Filters): readonly Image[] {
    const passes = filterBy<ImageRecord>(filters, {
      reference: ({ names }, pattern) => names.some((name) => matches(shortName(name), pattern)),
      label: ({ config }, value) => hasLabel(config.Labels, value),
      dangling: flagFilter("dangling", ({ names }) => !names.some(isTag)),
    });
    const found = imageTable.list(this.#init.records).filter(passes);
    return found.sort((a, b) => b.created - a.created).map(imageView);
  }

  image(reference: string): Image {
    return imageView(this.find(reference));
  }

  pullImage(request: ImagePull, signal: AbortSignal): AsyncIterable<PullProgress> {
    parseImageName(request.Name); // fail before streaming starts
    return progressOf((onStep) => this.pull(request, signal, onStep), this.#init.clock);
  }

  /**
   * Ensures that an image is present on this host. Throws IMAGE_UNAVAILABLE, INVALID_NAME, RUNTIME_MISSING,
   * or the signal's abort reason.
   */
  async pull(
    { Name, AuthConfig, IfMissing, isForTask }: ImagePull & { readonly isForTask?: true },
    signal: AbortSignal,
    onStep: OnStep = () => {},
  ) {
    const { records, docker, helpers = {} } = this.#init;
    const name = parseImageName(Name);
    const local = () => (IfMissing ? lookUp(records, Name) : undefined);
    const present = local();
    if (present !== undefined && present.dockerId === undefined) return present;
    return wrapErrors(`pull image ${Name}`, () =>
      this.#pulls.run(fullName(name), async () => {
        const image = local();
        // Check Docker before the registry: a user who built `app` locally doesn't want a public image of the
        // same name. Check even if we have a copy, since the image may have been rebuilt.
        const checkDocker = IfMissing && (image === undefined || image.dockerId !== undefined);
        const inDocker = checkDocker ? await docker.find(Name) : undefined;
        const fetch = (wanted: ImageName, pulledAs: string | undefined) =>
          withNodeLogin(helpers, name.registry, AuthConfig, (login) =>
            this.#fetch(wanted, login, signal, onStep, pulledAs),
          );
        if (inDocker === undefined || inDocker.id === image?.dockerId)
          return image ?? fetch(name, isForTask && Name);
        return this.#copyFromDocker(name, inDocker.id, signal, onStep).catch(async (cause: unknown) => {
          // Docker's containerd store can export an image without its layers (moby/moby#49473). The digest gets
          // the same image from the registry, while the tag might name an unrelated one.
          const pinned = inDocker.digests.find((one) => hasDigestFor(Name, [one]));
          if (pinned === undefined || !isWeftError(cause, "IMAGE_UNAVAILABLE")) throw cause;
          const pulled = await fetch(parseImageName(pinned), undefined).catch((error: unknown) => {
            if (!isWeftError(error, "IMAGE_UNAVAILABLE")) throw error;
            const advice = `If Docker's copy is incomplete, ${incompleteImageAdvice}`;
            throw new WeftError(
              error.code,
              `from Docker: ${cause.message}; from the registry: ${error.message}. ${advice}`,
            );
          });
          return this.#put({ ...pulled, dockerId: inDocker.id }, [fullName(name)]);
        });
      }),
    );
  }

  #fetch(
    name: ImageName,
    login: AuthConfig | undefined,
    signal: AbortSignal,
    onStep: OnStep,
    pulledAs: string | undefined,
  ): Promise<ImageRecord> {
    if (name.registry === shippedRegistry)
      throw new WeftError("IMAGE_UNAVAILABLE", "shipped images are only available to services");
    onStep(`contacting ${name.registry}`);
    return this.#changes.add(signal, (unpacking) => {
      const download = async (digest: string, source: ImageSource) => {
        const pinned = fullName({ ...name, digest });
        const known = lookUp(this.#init.records, pinned);
        if (known === undefined) await checkPullFits(this.#registries, source, unpacking);
        onStep(known === undefined ? "downloading" : "up to date", unpacking.scratch);
        const { dockerId: _, ...image } = known ?? (await unpack(unpacking, source));
        return this.#put(image, [fullName(name), pinned], pulledAs);
      };
      // Retry within the change, so that no sweep deletes the layers that are complete.
      const attempt = () => this.#registries.locate(name, login, unpacking.signal, download);
      return withRetries(this.#init.clock, attempt, unpacking.signal);
    });
  }

  /** Loads a task's shipped image unless it is present. Throws like {@link pull}, and the archive's errors. */
  async loadShipped(name: string, archive: ImageArchive, signal: AbortSignal): Promise<void> {
    if (lookUp(this.#init.records, name) !== undefined) return;
    const { layers, read } = await archive();
    await wrapErrors(`load image ${name}`, () =>
      this.#changes.add(signal, async (unpacking) => {
        // No sweep runs during a change, so these layers stay even if their images are removed.
        const present = this.#store.digestsOf(imageTable.list(this.#init.records));
        const content = read({ omitted: sharedLayerCount(layers, present), keepsZstd: true });
        checkFreeSpace(this.#store.dir, 2 * content.bytes); // the archive, and at least as much unpacked
        const file = await saveArchive(content, unpacking);
        const image = await unpack(unpacking, { reference: `docker-archive:${file}` });
        await this.#put(image, [fullName(parseImageName(name))], name);
      }),
    );
  }

  /** Copies an image via `docker save`, since Debian's skopeo is too old for the current Docker API. */
  #copyFromDocker(
    name: ImageName,
    dockerId: string,
    signal: AbortSignal,
    onStep: OnStep,
  ): Promise<ImageRecord> {
    return this.#changes.add(signal, async (unpacking) => {
      onStep("copying from Docker", unpacking.scratch);
      const saved = await this.#init.docker.save(dockerId, unpacking.signal);
      const archive = await saveArchive(saved, unpacking);
      const image = await unpack(unpacking, { reference: `docker-archive:${archive}` });
      return this.#put({ ...image, dockerId }, [fullName(name)]);
    });
  }

  /**
   * Resolves a name to its current digest in the registry. Throws IMAGE_UNAVAILABLE, RUNTIME_MISSING, or the
   * signal's abort reason.
   */
  digestOf(name: ImageName, login: AuthConfig | undefined, signal: AbortSignal): Promise<string> {
    return this.#registries.locate(name, login, signal, async (digest) => digest);
  }

  /** Reads an image's config blob from the registry. Throws like {@link digestOf}. */
  configOf(name: ImageName, login: AuthConfig | undefined, signal: AbortSignal): Promise<Buffer> {
    return this.#registries.configOf(name, login, signal);
  }

  /** Returns the image with this tag if it was loaded, imported or retagged, rather than pulled or copied. */
  localImage(text: string): ExportedImage | undefined {
    const { names = [], layers = [], rawConfig, dockerId } = lookUp(this.#init.records, text) ?? {};
    if (rawConfig === undefined || dockerId !== undefined || hasDigestFor(text, names)) return undefined;
    const image = shippedImageOf(Buffer.from(rawConfig, "latin1"));
    const idOf = (layer: string) => layers.toReversed()[image.layers.indexOf(layer)] as Id; // unpack() matched them
    return { ...image, readLayer: (layer) => this.#store.archiveOf(idOf(layer)) };
  }

  /**
   * Returns when this host's Docker built an unqualified name, in milliseconds, or undefined if it didn't. Docker Hub
   * may have an unrelated image by that name.
   */
  async builtInDocker(text: string): Promise<number | undefined> {
    const image = parseImageName(text).registry === hub ? await this.#init.docker.find(text) : undefined;
    return image === undefined || hasDigestFor(text, image.digests) ? undefined : (image.created ?? 0);
  }

  async importImage({ Path, Name }: ImageImport, signal: AbortSignal): Promise<Image> {
    const name = newTag(Name);
    return wrapErrors(`import ${Path}`, () =>
      this.#changes.add(signal, async (unpacking) => {
        const image = await unpack(unpacking, {
          reference: `tarball:${confinedInput}`,
          archive: await mountableArchive(Path, unpacking),
        });
        return imageView(await this.#put(image, [name]));
      }),
    );
  }

  loadImages({ Path }: ImageLoad, signal: AbortSignal): Promise<readonly Image[]> {
    return wrapErrors(`load ${Path}`, () =>
      this.#changes.add(signal, async (unpacking) => {
        const loaded = await unpackArchive(Path, unpacking);
        const images = await this.#init.records.transact((transaction) =>
          loaded.map(([image, names]) => putImage(transaction, image, names)),
        );
        return [...new Map(images.map((image) => [image.id, imageView(image)])).values()];
      }),
    );
  }

  async tagImage(reference: string, name: string): Promise<void> {
    await this.#init.records.transact((transaction) =>
      putImage(transaction, findImage(transaction, reference), [newTag(name)]),
    );
  }

  removeImage(reference: string, { force }: { readonly force: boolean }): Promise<ImageRemoval> {
    const { records, usersOf } = this.#init;
    return this.#changes.remove(() =>
      records.transact((transaction) => removeImage(transaction, reference, { force, usersOf })),
    );
  }

  pruneImages({ all }: { readonly all: boolean }): Promise<ImageRemoval> {
    const { records, usersOf } = this.#init;
    return this.#changes.remove(() =>
      records.transact((transaction) => pruneImages(transaction, all, usersOf)),
    );
  }

  /** Lists images eligible for garbage collection. Each `remove` rechecks eligibility first. */
  unusedTaskImages(usersOf = this.#init.usersOf): readonly UnusedImage[] {
    const { records } = this.#init;
    const isUnused = (image?: ImageRecord) =>
      image !== undefined && isTaskImage(image) && usersOf(image.id).length === 0;
    const remove = (id: Id) =>
      records.transact((transaction) => {
        if (isUnused(imageTable.get(transaction, id))) imageTable.delete(transaction, id);
      });
    return imageTable
      .list(records)
      .filter(isUnused)
      .map(({ id, names }) => ({ id, names, remove: () => this.#changes.remove(() => remove(id)) }));
  }

  checkAuth(login: AuthConfig, signal: AbortSignal): Promise<void> {
    return this.#registries.checkAuth(login, signal);
  }

  #put(image: ImageRecord, names: readonly string[], pulledAs?: string): Promise<ImageRecord> {
    return this.#init.records.transact((transaction) => putImage(transaction, image, names, pulledAs));
  }
}

/** Whether only tasks want an image. That includes a user's image that was shipped, once it has lost their names. */
function isTaskImage({ pulledAs, names }: ImageRecord): boolean {
  const isShipped = (name: string) => parseImageName(name).registry === shippedRegistry;
  return pulledAs !== undefined || (names.length > 0 && names.every(isShipped));
}

/** Whether `names` show that an image came from the repository in `text`, rather than being retagged. */
function hasDigestFor(text: string, names: readonly string[]): boolean {
  const { registry, repository } = parseImageName(text);
  return names.some((name) => shortName(name).startsWith(`${shortName(`${registry}/${repository}`)}@`));
}

/** Runs `work` and prefixes its error messages with the operation that failed. */
async function wrapErrors<T>(what: string, work: () => Promise<T>): Promise<T> {
  try {
    return await work();
  } catch (cause) {
    if (!isWeftError(cause) || cause.code === "ABORTED") throw cause;
    throw new WeftError(cause.code, `cannot ${what}: ${cause.message}`, { cause });
  }
}

/**
 * Validates and fully qualifies a user-supplied tag. Digests are rejected because only a registry can assign
 * them. Throws INVALID_NAME.
 */
function newTag(text: string): string {
  const name = parseImageName(text);
  if (name.digest === undefined) return fullName(name);
  throw new WeftError("INVALID_NAME", `invalid image name ${text}: expected a tag, not a digest`);
}

/** Whether a name or its repository matches a glob, where `*` matches anything but a slash. */
function matches(name: string, pattern: string): boolean {
  const form = pattern.split("*").map(RegExp.escape).join("[^/]*");
  return new RegExp(`^${form}([:@][^/]*)?$`).test(name);
}
