// skopeo unpacks images into a containers/storage store, with one overlayfs-ready directory per layer. It has
// no command to list those directories or to clean up after a failed pull, so this file (and only this file)
// depends on the store's on-disk format.

import { existsSync, mkdirSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { readdir, readlink, rm } from "node:fs/promises";
import { dirname, join } from "node:path";
import { z } from "zod";
import { type Id, isOutOfSpace, WeftError } from "../../core/index.ts";
import { IdText } from "../../core/store/index.ts";
import { readUntrustedFile, removeTree } from "../runtime/index.ts";
import { flush } from "./flush.ts";
import { layerArchive } from "./layer-archive.ts";

const StoredImages = z.array(
  z.object({ id: IdText, names: z.array(z.string()).default([]), layer: IdText.optional() }),
);

/** Preserves unknown fields, which skopeo needs when a later pull reuses the layer. */
const StoredLayer = z.looseObject({
  id: IdText,
  parent: IdText.optional(),
  "diff-digest": z.string().optional(),
  "compressed-diff-digest": z.string().optional(),
  "diff-size": z.number().optional(),
});

export interface Layer {
  readonly id: Id;
  /** Digest of the uncompressed layer archive, as computed by skopeo. */
  readonly digest: string;
  readonly bytes: number;
}

/** On-disk store for all image layers. */
export class LayerStore {
  readonly dir: string;
  /** Temporary directory, deleted by each sweep. While it exists, the store needs cleanup. */
  readonly #scratch: string;
  /** Stands in for that directory on a full disk. The previous daemon may have met one, so it starts out set. */
  #hasRemovals = true;

  constructor(dir: string) {
    this.dir = dir;
    this.#scratch = join(dir, "scratch");
  }

  /** Whether the store may contain data that no image references. */
  get needsSweep(): boolean {
    return this.#hasRemovals || existsSync(this.#scratch);
  }

  /** Marks the store as needing a sweep and returns a scratch directory, which that sweep removes. */
  beginChange(): string {
    mkdirSync(this.#scratch, { recursive: true, mode: 0o700 });
    return this.#scratch;
  }

  /** Marks the store as needing a sweep, even if the disk is full. */
  beginRemoval(): void {
    this.#hasRemovals = true;
    try {
      this.beginChange();
    } catch (error) {
      if (!isOutOfSpace(error)) throw error;
    }
  }

  /** Returns the directory that contains a layer's files. */
  filesOf(layer: Id): string {
    return join(this.dir, "overlay", layer, "diff");
  }

  /** Streams a layer as the tar archive that it was unpacked from. */
  archiveOf(layer: Id): AsyncIterable<Buffer> {
    return layerArchive(join(this.dir, "overlay-layers", `${layer}.tar-split.gz`), this.filesOf(layer));
  }

  /** Returns the ID and layers (top first) of the image skopeo stored as `name`. Throws IMAGE_UNAVAILABLE. */
  imageByName(name: string): { readonly id: Id; readonly layers: readonly Layer[] } {
    const image = this.#read("overlay-images/images.json", StoredImages).find(({ names }) =>
      names.includes(name),
    );
    if (image === undefined) throw this.#unknownFormat();
    const stored = new Map(this.#storedLayers().map((layer) => [layer.id, layer]));
    const layers: Layer[] = [];
    for (let id = image.layer; id !== undefined; id = stored.get(id)?.parent) {
      const layer = stored.get(id);
      if (layer === undefined || !existsSync(this.filesOf(id))) throw this.#unknownFormat();
      layers.push({ id, digest: layer["diff-digest"] ?? "", bytes: layer["diff-size"] ?? 0 });
    }
    return { id: image.id, layers };
  }

  /** Returns each image's uncompressed layer digests, base layer first. Its `layers` are IDs, top layer first. */
  digestsOf(images: readonly { readonly layers: readonly Id[] }[]): readonly (readonly string[])[] {
    const digests = new Map(this.#storedLayers().map((layer) => [layer.id, layer["diff-digest"]]));
    return images.map(({ layers }) => layers.map((id) => digests.get(id) ?? "").reverse());
  }

  /** Returns the digests that registries have for the stored layers, compressed or not. */
  blobDigests(): ReadonlySet<string | undefined> {
    return new Set(
      this.#storedLayers().flatMap((one) => [one["compressed-diff-digest"], one["diff-digest"]]),
    );
  }

  /** Reads the config of an image that skopeo stored since the last sweep. See {@link readUntrustedFile}. */
  configOf(image: Id): Buffer | undefined {
    const name = `=${Buffer.from(`sha256:${image}`).toString("base64")}`;
    return readUntrustedFile(this.dir, join("overlay-images", image, name));
  }

  /** Makes layers survive a power failure, along with the metadata needed to reuse and export them. */
  flush(layers: readonly Id[]): Promise<void> {
    const trees = layers.map((id) => join(this.dir, "overlay", id));
    const files = [...layers.map((id) => `overlay-layers/${id}.tar-split.gz`), "overlay-layers/layers.json"];
    const metadata = [...files, "overlay-layers", "overlay/l", "overlay"].map((path) => join(this.dir, path));
    return flush(this.dir, trees, [...metadata, this.dir, dirname(this.dir)]);
  }

  /**
   * Removes all layers not in `kept`. skopeo must not use the store during a sweep. If a sweep fails, the
   * store is unusable until another sweep succeeds. The layer index is rewritten last because that requires
   * free disk space.
   */
  async sweep(kept: ReadonlySet<string>): Promise<void> {
    const at = (...path: string[]) => join(this.dir, ...path);
    const entries = (...path: string[]) => (existsSync(at(...path)) ? readdir(at(...path)) : []);
    const isGarbage = (name: string) => /^\.?([0-9a-f]{64}|te?mp)/.test(name) && !kept.has(name.slice(0, 64));
    // weft keeps its own image records, and skopeo doesn't need this metadata to find reusable layers.
    await removeTree(at("overlay-images"));
    for (const name of await entries("scratch")) await removeTree(at("scratch", name));
    for (const dir of ["overlay", "overlay-layers"])
      for (const name of await entries(dir)) if (isGarbage(name)) await removeTree(at(dir, name));
    for (const name of await entries("overlay/l")) {
      const [, layer = ""] = (await readlink(at("overlay/l", name))).split("/"); // ../ID/diff
      if (!kept.has(layer)) await rm(at("overlay/l", name));
    }
    const list = at("overlay-layers/layers.json");
    if (existsSync(list)) {
      const layers = this.#storedLayers().filter(({ id }) => kept.has(id));
      writeFileSync(`${list}.new`, JSON.stringify(layers), { flush: true });
      renameSync(`${list}.new`, list);
    }
    await removeTree(this.#scratch);
    this.#hasRemovals = false;
  }

  #storedLayers() {
    return this.#read("overlay-layers/layers.json", z.array(StoredLayer));
  }

  #read<Item>(file: string, schema: z.ZodType<readonly Item[]>): readonly Item[] {
    const path = join(this.dir, file);
    try {
      return existsSync(path) ? schema.parse(JSON.parse(readFileSync(path, "utf8"))) : [];
    } catch (cause) {
      throw this.#unknownFormat(cause);
    }
  }

  #unknownFormat(cause?: unknown): WeftError {
    return new WeftError(
      "IMAGE_UNAVAILABLE",
      `unrecognized skopeo storage format in ${this.dir}. Report this as a bug and include the output of skopeo --version`,
      { cause },
    );
  }
}
