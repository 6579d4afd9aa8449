import { existsSync } from "node:fs";
import { z } from "zod";
import type { AuthConfig } from "../api/index.ts";
import {
  canonicalName,
  checkFreeSpace,
  type ImageArchive,
  type NodeHelpers,
  parseImageName,
  type ShippedArchive,
  sharedLayerCount,
  shippedRegistry,
  type UnusedImage,
  whileSpaceLasts,
  withNodeLogin,
  withRetries,
} from "../containers/images/index.ts";
import { type Clock, systemClock } from "../core/index.ts";
import { arrayOf, recordOf, type Store, Table } from "../core/store/index.ts";
import type { EngineApi } from "./engine-api.ts";
import { ImageId, listContainers } from "./engine-containers.ts";
import { loadImage, pullImage } from "./engine-images.ts";

/** Images that weft pulled, keyed by `ENGINE/ID`, with the canonical names used to pull them. */
export const pulledTable = new Table(
  "pulled-image",
  recordOf({ id: z.string(), names: arrayOf(z.string()) }),
);

const Names = z
  .array(z.string())
  .nullish()
  .transform((names) => names ?? []);
const InspectedImage = z.object({ Id: ImageId, RepoTags: Names, RepoDigests: Names });
const ImageLayers = z.object({ RootFS: z.object({ Layers: Names }) });
const StoreInfo = z.object({ DriverStatus: z.array(z.array(z.string())).nullish() });
const ImageList = z.array(z.object({ Id: ImageId, ParentId: ImageId }));

/**
 * Tracks the images that weft pulled into Docker or Podman, so that they can be garbage-collected. Images
 * that already existed, or that a user has since tagged, are left alone. All methods throw ENGINE and store
 * errors.
 */
export class EngineTaskImages {
  readonly #api: EngineApi;
  readonly #store: Pick<Store, "get" | "range" | "transact">;
  readonly #clock: Pick<Clock, "sleep">;
  readonly #dir: string | undefined;

  /** `dir` is the engine's data directory. If it doesn't exist, free space isn't checked. */
  constructor(
    api: EngineApi,
    store: Pick<Store, "get" | "range" | "transact">,
    clock: Pick<Clock, "sleep"> = systemClock,
    dir?: string,
  ) {
    this.#dir = dir;
    this.#clock = clock;
    this.#api = api;
    this.#store = store;
  }

  /** Pulls an image if the engine doesn't already have it. */
  async pull(
    name: string,
    login: AuthConfig | undefined,
    signal: AbortSignal,
    helpers: NodeHelpers = {},
  ): Promise<void> {
    if ((await this.#inspect(name)) !== undefined) return;
    const existing = await this.#api.get("/images/json?all=1", ImageList);
    await this.#adding(0, signal, (signal) => {
      const pull = (chosen?: AuthConfig) =>
        withRetries(this.#clock, () => pullImage(this.#api, name, chosen, signal), signal);
      return withNodeLogin(helpers, parseImageName(name).registry, login, pull);
    });
    const id = (await this.#inspect(name))?.Id;
    if (id === undefined) return;
    await this.#store.transact((transaction) => {
      const known = pulledTable.get(transaction, this.#keyOf(id));
      if (known === undefined && existing.some(({ Id }) => Id === id)) return; // the user's image under another name
      pulledTable.put(transaction, this.#keyOf(id), {
        id,
        names: [...(known?.names ?? []), canonicalName(name)],
      });
    });
  }

  /** Loads a shipped image if the engine doesn't already have it. */
  async load(name: string, archive: ImageArchive, signal: AbortSignal): Promise<void> {
    const tag = canonicalName(name);
    if ((await this.#inspect(tag)) !== undefined) return;
    await this.#loadNewLayers(await archive(), signal);
    const { Id: id } = await this.#api.get(`/images/${tag}/json`, InspectedImage);
    await this.#store.transact((transaction) => {
      const known = pulledTable.get(transaction, this.#keyOf(id));
      pulledTable.put(transaction, this.#keyOf(id), { id, names: [...(known?.names ?? []), tag] });
    });
  }

  async #loadNewLayers({ layers, read }: ShippedArchive, signal: AbortSignal): Promise<void> {
    const load = (content: ReturnType<typeof read>) =>
      this.#adding(2 * content.bytes, signal, (signal) => loadImage(this.#api, content, signal));
    // The containerd store would keep an empty file as the layer. It needs them all, but unpacks only new ones.
    const { DriverStatus } = await this.#api.get("/info", StoreInfo);
    if (DriverStatus?.flat().includes("io.containerd.snapshotter.v1"))
      return load(read({ omitted: 0, keepsZstd: true }));
    const omitted = await this.#countPresent(layers);
    try {
      await load(read({ omitted }));
    } catch (error) {
      // Nothing stops the engine from removing an image, and its layers, during the load.
      if (signal.aborted || (await this.#countPresent(layers)) >= omitted) throw error;
      await load(read({ omitted: 0 }));
    }
  }

  /** Returns how many of the lowest `layers` the engine has in an image that weft pulled or loaded. */
  async #countPresent(layers: readonly string[]): Promise<number> {
    const images = await Promise.all(
      pulledTable
        .list(this.#store, this.#keyOf(""))
        .map(({ id }) => this.#api.find(`/images/${id}/json`, ImageLayers)),
    );
    return sharedLayerCount(
      layers,
      images.map((image) => image?.RootFS.Layers ?? []),
    );
  }

  /** Runs `work`, which adds at least `bytes`, unless that would fill the engine's disk. Throws IMAGE_UNAVAILABLE. */
  async #adding(
    bytes: number,
    signal: AbortSignal,
    work: (signal: AbortSignal) => Promise<void>,
  ): Promise<void> {
    if (this.#dir === undefined || !existsSync(this.#dir)) return work(signal);
    checkFreeSpace(this.#dir, bytes);
    await whileSpaceLasts(this.#dir, this.#clock, signal, (watched) =>
      work(watched).catch((error: unknown) => Promise.reject(watched.reason ?? error)),
    );
  }

  /**
   * Returns weft's images that no container or child image uses. Stops tracking any that the user removed or
   * retagged.
   */
  async unused(): Promise<readonly UnusedImage[]> {
    const pulled = pulledTable.list(this.#store, this.#keyOf(""));
    if (pulled.length === 0) return [];
    const containers = await listContainers(this.#api, ["ImageID"], { all: true });
    const images = await this.#api.get("/images/json?all=1", ImageList);
    const used = new Set([
      ...containers.map(({ ImageID }) => ImageID),
      ...images.map(({ ParentId }) => ParentId),
    ]);
    const unused: UnusedImage[] = [];
    for (const { id, names } of pulled) {
      const image = await this.#inspect(id);
      const hasUserTag = image?.RepoTags.some((tag) => !names.includes(canonicalName(tag)));
      // On the host that built a shipped image, weft's tag must still go, or old builds could never be pruned.
      const isShipped = names.every((name) => name.startsWith(`${shippedRegistry}/`));
      if (image === undefined || (hasUserTag && !isShipped)) {
        await this.#forget(id);
      } else if (!used.has(id)) {
        const allNames = new Set([...names, ...image.RepoDigests.map(canonicalName)]);
        unused.push({
          id,
          names: [...allNames],
          remove: () => this.#remove(id, isShipped ? names : [...names, id]),
        });
      }
    }
    return unused;
  }

  /** Removes an image one name at a time, to avoid a forced removal that would delete containers too. */
  async #remove(id: string, references: readonly string[]): Promise<void> {
    for (const reference of references)
      if ((await this.#inspect(reference))?.Id === id)
        await this.#api.delete(`/images/${reference}?noprune=1`);
    await this.#forget(id);
  }

  async #forget(id: string): Promise<void> {
    await this.#store.transact((transaction) => pulledTable.delete(transaction, this.#keyOf(id)));
  }

  #inspect(reference: string) {
    return this.#api.find(`/images/${reference}/json`, InspectedImage);
  }

  #keyOf(id: string): string {
    return `${this.#api.name}/${id}`;
  }
}
