// How a shipped image gets into the store that runs it. skopeo, Podman and Docker's classic store never open the
// file of a layer that they already have on the same parent, so those files can be left empty.

/** A shipped image that this node has fetched. */
export interface ShippedArchive {
  /** Digests of the uncompressed layers, base layer first. */
  readonly layers: readonly string[];
  /**
   * Streams the image in `docker save` format, with the lowest `omitted` layers empty. zstd layers are decompressed
   * unless `keepsZstd` is set, because Docker 20.10 can't read them. `bytes` is the other layers' compressed size.
   */
  read(options: {
    readonly omitted: number;
    readonly keepsZstd?: boolean;
  }): AsyncIterable<Buffer> & { readonly bytes: number };
}

/** Fetches a shipped image. */
export type ImageArchive = () => Promise<ShippedArchive>;

/** Returns how many of the lowest `layers` one of `images` starts with too. */
export function sharedLayerCount(layers: readonly string[], images: readonly (readonly string[])[]): number {
  const counts = images.map((other) => layers.findIndex((layer, at) => layer !== other[at]));
  return counts.includes(-1) ? layers.length : Math.max(0, ...counts);
}
