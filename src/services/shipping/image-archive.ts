// Writes a shipped image in `docker save` format, which skopeo, Docker and Podman can all load.

import { statSync } from "node:fs";
import { Header } from "tar/core";
import { decompressLayer, layerFormatOf, readLayerFile, type ShippedImage } from "../../api/index.ts";
import { type ShippedArchive, shippedTag } from "../../containers/images/index.ts";

const tarBlockBytes = 512;

/** Returns an image's archive, tagged with its {@link shippedTag}. `fileOf` locates a compressed layer. */
export function archiveOf(
  { id, config, layers }: ShippedImage,
  fileOf: (layer: string) => string,
): ShippedArchive {
  async function* stream(needed: ReadonlySet<string>, keepsZstd: boolean): AsyncIterable<Buffer> {
    const entry = { Config: nameOf(id), RepoTags: [shippedTag(id)], Layers: layers.map(nameOf) };
    const manifest = Buffer.from(JSON.stringify([entry]));
    yield* tarEntry("manifest.json", manifest.length, [manifest]);
    yield* tarEntry(nameOf(id), config.length, [config]);
    for (const layer of new Set(layers)) {
      const [name, file] = [nameOf(layer), fileOf(layer)];
      if (!needed.has(layer)) yield* tarEntry(name, 0, []);
      else if (keepsZstd || (await layerFormatOf(file)) !== "zstd")
        yield* tarEntry(name, statSync(file).size, readLayerFile(file));
      // A tar header starts with the size, and decompressing twice is cheaper than a temporary file.
      else yield* tarEntry(name, await lengthOf(decompressLayer(file)), decompressLayer(file));
    }
    yield Buffer.alloc(2 * tarBlockBytes);
  }
  return {
    layers,
    read({ omitted, keepsZstd = false }) {
      const needed = new Set(layers.slice(omitted));
      const bytes = [...needed].reduce((sum, layer) => sum + statSync(fileOf(layer)).size, 0);
      return Object.assign(stream(needed, keepsZstd), { bytes });
    },
  };
}

function nameOf(digest: string): string {
  return digest.replace(":", "-");
}

async function lengthOf(chunks: AsyncIterable<Buffer>): Promise<number> {
  let bytes = 0;
  for await (const chunk of chunks) bytes += chunk.length;
  return bytes;
}

async function* tarEntry(path: string, size: number, content: AsyncIterable<Buffer> | Iterable<Buffer>) {
  const header = Buffer.alloc(tarBlockBytes);
  new Header({ path, size, type: "File", mode: 0o644 }).encode(header);
  yield header;
  yield* content;
  if (size % tarBlockBytes > 0) yield Buffer.alloc(tarBlockBytes - (size % tarBlockBytes));
}
