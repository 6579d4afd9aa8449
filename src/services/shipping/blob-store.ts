// Stores shipped images as files named by digest. An image's config is written first, and the image is complete
// once all of its layers exist. An interrupted transfer therefore keeps its finished layers for the next
// attempt, and is garbage-collected like any other image.

import { createHash, randomUUID } from "node:crypto";
import { existsSync, mkdirSync, readFileSync, rmSync, statSync } from "node:fs";
import { type FileHandle, open, rename, rm } from "node:fs/promises";
import { dirname, join } from "node:path";
import {
  decompressLayer,
  type LayerSource,
  readLayerFile,
  type ShippedImage,
  type StoredContent,
  shippedImageOf,
} from "../../api/index.ts";
import {
  checkFreeSpace,
  type ShippedArchive,
  shippedTag,
  type UnusedImage,
} from "../../containers/images/index.ts";
import { listDir, WeftError } from "../../core/index.ts";
import { archiveOf } from "./image-archive.ts";

/** Limits the work that a compression bomb can cause. */
const maxLayerBytes = 64 * 1024 ** 3;

type Kind = "configs" | "layers" | "partial";

/** This node's shipped images. The directory is created on first use. */
export class BlobStore {
  readonly #dir: string;
  /** Changes whenever an image is received, which restarts its grace period. Keyed by image ID. */
  readonly #generations = new Map<string, string>();
  /** The images that this process has received, and that no deploy is known to have used since. */
  readonly #awaitingDeploy = new Set<string>();

  constructor(dir: string) {
    this.#dir = dir;
    rmSync(join(dir, "partial"), { recursive: true, force: true });
  }

  /** Returns an image if it is complete. */
  find(id: string): ShippedImage | undefined {
    if (!existsSync(this.#path("configs", id))) return undefined;
    const image = this.#image(id);
    return this.#missingLayers(image).length === 0 ? image : undefined;
  }

  /** Returns which of an image's layers are stored, and the complete images that consist of them. */
  lookUp(layers: readonly string[]): StoredContent {
    const stored = [...new Set(layers)].filter((layer) => existsSync(this.#path("layers", layer)));
    const images = this.#list("configs")
      .toSorted()
      .flatMap((id) => this.find(id) ?? []);
    return {
      Layers: stored.map((Digest) => ({ Digest, Size: statSync(this.#path("layers", Digest)).size })),
      Configs: images
        .filter((image) => image.layers.join() === layers.join())
        .map(({ config }) => config.toString()),
    };
  }

  /**
   * Stores an image. Throws IMAGE_UNAVAILABLE if a layer doesn't match its digest or the disk is nearly full. With
   * `sizes` from {@link sizesOf}, an image that can't fit is refused before its transfer.
   */
  async add(
    image: ShippedImage,
    fetch: LayerSource,
    sizes: Readonly<Record<string, number>> = {},
  ): Promise<undefined> {
    const needed = this.#missingLayers(image).reduce((sum, layer) => sum + (sizes[layer] ?? 0), 0);
    if (needed > 0) checkFreeSpace(existsSync(this.#dir) ? this.#dir : dirname(this.#dir), needed);
    this.#generations.set(image.id, randomUUID());
    this.#awaitingDeploy.add(image.id);
    await this.#writeAtomically(this.#path("configs", image.id), (file) => file.writeFile(image.config));
    for await (const [layer, content] of fetch(this.#missingLayers(image)))
      await this.#putLayer(layer, content);
    this.#generations.set(image.id, randomUUID());
    if (this.find(image.id) === undefined)
      throw new WeftError("IMAGE_UNAVAILABLE", "the image expired during the transfer. Try again");
  }

  markDeployed(id: string): void {
    this.#awaitingDeploy.delete(id);
  }

  #putLayer(layer: string, content: AsyncIterable<Buffer>): Promise<void> {
    return this.#writeAtomically(this.#path("layers", layer), async (file, partial) => {
      for await (const chunk of content) {
        checkFreeSpace(this.#dir);
        await file.appendFile(chunk);
      }
      if ((await digestOf(decompressLayer(partial))) !== layer)
        throw new WeftError("IMAGE_UNAVAILABLE", `layer ${layer} does not match its digest`);
    });
  }

  /** Returns the size of each of a complete image's layers, as stored and transferred. */
  sizesOf({ layers }: ShippedImage): Readonly<Record<string, number>> {
    return Object.fromEntries(layers.map((layer) => [layer, statSync(this.#path("layers", layer)).size]));
  }

  /** Streams a layer as it is stored, in gzip or zstd. */
  readLayer(layer: string): AsyncIterable<Buffer> {
    return readLayerFile(this.#path("layers", layer));
  }

  /** Returns a complete image in `docker save` format. */
  archive(image: ShippedImage): ShippedArchive {
    return archiveOf(image, (layer) => this.#path("layers", layer));
  }

  /** Lists all images for the image collector, since containers never use these files directly. */
  async unusedImages(): Promise<readonly UnusedImage[]> {
    return this.#list("configs").map((id) => {
      const generation = this.#generations.get(id);
      const remove = async () => {
        if (this.#generations.get(id) === generation) this.#remove(id);
      };
      return {
        id: `${id}/${generation}`,
        names: [shippedTag(id)],
        awaitsDeploy: this.#awaitingDeploy.has(id),
        remove,
      };
    });
  }

  /** Synchronous, so that no transfer can start relying on a layer that is about to be deleted. */
  #remove(id: string): void {
    const others = this.#list("configs").filter((other) => other !== id);
    const needed = new Set(others.flatMap((other) => this.#image(other).layers));
    for (const layer of this.#list("layers")) if (!needed.has(layer)) rmSync(this.#path("layers", layer));
    rmSync(this.#path("configs", id));
    this.#generations.delete(id);
    this.#awaitingDeploy.delete(id);
  }

  async #writeAtomically(
    path: string,
    write: (file: FileHandle, partial: string) => Promise<void>,
  ): Promise<void> {
    const partial = this.#path("partial", randomUUID());
    for (const one of [partial, path]) mkdirSync(dirname(one), { recursive: true, mode: 0o700 });
    const file = await open(partial, "wx", 0o600);
    try {
      await write(file, partial);
      await file.sync();
      await rename(partial, path);
    } finally {
      await file.close();
      await rm(partial, { force: true });
    }
    await using directory = await open(dirname(path));
    await directory.sync();
  }

  #missingLayers({ layers }: ShippedImage): readonly string[] {
    return [...new Set(layers)].filter((layer) => !existsSync(this.#path("layers", layer)));
  }

  #image(id: string): ShippedImage {
    return shippedImageOf(readFileSync(this.#path("configs", id)));
  }

  #list(kind: Kind): readonly string[] {
    const dir = join(this.#dir, kind);
    return listDir(dir);
  }

  #path(kind: Kind, name: string): string {
    return join(this.#dir, kind, name);
  }
}

async function digestOf(chunks: AsyncIterable<Buffer>): Promise<string> {
  const hash = createHash("sha256");
  let bytes = 0;
  for await (const chunk of chunks) {
    bytes += chunk.length;
    if (bytes > maxLayerBytes) throw new WeftError("IMAGE_UNAVAILABLE", "a layer is larger than 64 GiB");
    hash.update(chunk);
  }
  return `sha256:${hash.digest("hex")}`;
}
