// Shipped layers are transferred and stored as gzip or zstd. A layer keeps the compression that it has in the
// builder, and an uncompressed one gets zstd.

import { createReadStream } from "node:fs";
import { pipeline } from "node:stream";
import { buffer } from "node:stream/consumers";
import { constants, createGunzip, createZstdCompress, createZstdDecompress } from "node:zlib";

/** The size in which layers are read, compressed and decompressed. Each chunk costs a trip to the thread pool. */
const layerChunkBytes = 1024 * 1024;

/** The formats' magic numbers, in hex. A zstd stream can start with a skippable frame (RFC 8878). */
const formats = {
  gzip: /^1f8b/,
  zstd: /^(28b52ffd|5.2a4d18)/,
  xz: /^fd377a585a00/,
  bzip2: /^425a683.314159/,
};

/** Returns `tar`, or the name of the compression that a layer file has. */
export async function layerFormatOf(file: string): Promise<string> {
  const start = (await buffer(createReadStream(file, { end: 7 }))).toString("hex");
  return Object.entries(formats).find(([, magic]) => magic.test(start))?.[0] ?? "tar";
}

export function readLayerFile(file: string): AsyncIterable<Buffer> {
  return createReadStream(file, { highWaterMark: layerChunkBytes });
}

/** Uses level 1, so that compression keeps up with a fast network. */
export function compressLayer(tar: AsyncIterable<Buffer>): AsyncIterable<Buffer> {
  const params = { [constants.ZSTD_c_compressionLevel]: 1 };
  return pipeline(tar, createZstdCompress({ params, chunkSize: layerChunkBytes }), () => {}); // the reader gets errors
}

/** Streams the tar archive in a gzip or zstd file. Throws zlib's errors. */
export async function* decompressLayer(file: string): AsyncIterable<Buffer> {
  const create = (await layerFormatOf(file)) === "zstd" ? createZstdDecompress : createGunzip;
  yield* pipeline(readLayerFile(file), create({ chunkSize: layerChunkBytes }), () => {}); // the reader gets errors
}
