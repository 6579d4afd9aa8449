import { createReadStream, existsSync, mkdtempSync, readFileSync, rmSync, statSync } from "node:fs";
import { join, posix } from "node:path";
import { pipeline } from "node:stream";
import { buffer } from "node:stream/consumers";
import { createGzip, createZstdDecompress } from "node:zlib";
import { extract, ReadEntry } from "tar";
import { z } from "zod";
import { type ShippedImage, sendImage, shippedImageOf } from "../../api/index.ts";
import { byteSizeText, WeftError } from "../../core/index.ts";
import type { CliContext } from "../framework/context.ts";
import { Progress } from "../text/progress.ts";
import type { Builder } from "./builder.ts";

const Manifest = z.tuple([z.object({ Config: z.string(), Layers: z.array(z.string()) })]);
const chunkBytes = 256 * 1024;
/** Magic numbers of compressed layers. Docker's containerd store exports each layer as it was pulled. */
const formats = {
  gzip: /^1f8b/,
  zstd: /^(28b52ffd|5.2a4d18)/,
  xz: /^fd377a585a00/,
  bzip2: /^425a683.314159/,
};

/** An image that was exported from the builder to a temporary directory. */
export interface SavedImage extends ShippedImage {
  /** Returns the path of a layer, which may be compressed. */
  fileOf(layer: string): string;
}

/**
 * Exports an image into a new directory under `scratch`. Returns undefined if the export is incomplete, which
 * Docker's containerd store doesn't report (moby/moby#49473). Throws BUILD_FAILED or IMAGE_UNAVAILABLE.
 */
export async function saveImage(
  builder: Builder,
  name: string,
  scratch: string,
): Promise<SavedImage | undefined> {
  const dir = mkdtempSync(join(scratch, "image-"));
  const file = `${dir}.tar`;
  await builder.save(name, file);
  // Repeated layers are stored as symbolic links, which Windows users may not be allowed to create.
  const links = new Map<string, string>();
  const filter = (path: string, entry: unknown) => {
    if (entry instanceof ReadEntry && entry.linkpath) links.set(path, posix.join(path, "..", entry.linkpath));
    return !links.has(path);
  };
  await extract({ file, cwd: dir, filter, strict: true, preserveOwner: false });
  rmSync(file);
  const pathOf = (entry = "") => join(dir, links.get(entry) ?? entry);
  const [{ Config, Layers }] = Manifest.parse(JSON.parse(readFileSync(pathOf("manifest.json"), "utf8")));
  if (![Config, ...Layers].every((entry) => existsSync(pathOf(entry)))) return undefined;
  const image = shippedImageOf(readFileSync(pathOf(Config)));
  return { ...image, fileOf: (layer) => pathOf(Layers[image.layers.indexOf(layer)]) };
}

/** Sends the layers that the manager lacks, and shows progress. Throws IMAGE_UNAVAILABLE and API errors. */
export async function uploadImage(context: CliContext, name: string, image: SavedImage): Promise<void> {
  const progress = new Progress(context.environment);
  const show = (status: string) => progress.show([], `image ${name}: ${status}`);
  const sent = { layers: 0, bytes: 0 };
  async function* withProgress(file: string, totalBytes: number): AsyncIterable<Buffer> {
    for await (const chunk of createReadStream(file, { highWaterMark: chunkBytes })) {
      const percent = Math.floor((100 * sent.bytes) / totalBytes);
      if (context.environment.terminals().stderr)
        await show(`uploading ${byteSizeText(totalBytes)} (${percent}%)`);
      yield chunk;
      sent.bytes += chunk.length;
    }
    sent.layers++;
  }
  async function* readLayer(layer: string, missing: readonly string[]): AsyncIterable<Buffer> {
    const file = image.fileOf(layer);
    const totalBytes = missing.reduce((sum, one) => sum + statSync(image.fileOf(one)).size, 0);
    const chunks = withProgress(file, totalBytes);
    const format = await formatOf(file);
    if (format === "gzip") return yield* chunks;
    if (format !== "zstd" && format !== "tar")
      throw new WeftError(
        "IMAGE_UNAVAILABLE",
        `cannot ship image ${name}: a layer is compressed with ${format}. Rebuild it with gzip or zstd layers`,
      );
    // The callbacks ignore errors because the reader gets them too.
    const tar = format === "zstd" ? pipeline(chunks, createZstdDecompress(), () => {}) : chunks;
    yield* pipeline(tar, createGzip({ level: 1, chunkSize: chunkBytes }), () => {});
  }
  const warnings = await sendImage(await context.client.uploadImage(), image, readLayer);
  if (sent.layers > 0) await show(`uploaded ${sent.layers} of ${new Set(image.layers).size} layers`);
  await context.printWarnings(warnings);
}

async function formatOf(file: string): Promise<string> {
  const start = (await buffer(createReadStream(file, { end: 7 }))).toString("hex");
  return Object.entries(formats).find(([, magic]) => magic.test(start))?.[0] ?? "tar";
}
