import { createReadStream, mkdtempSync, readFileSync, rmSync, statSync } from "node:fs";
import { join, posix } from "node:path";
import { pipeline } from "node:stream";
import { buffer } from "node:stream/consumers";
import { createGzip } from "node:zlib";
import { extract, ReadEntry } from "tar";
import { z } from "zod";
import { type ShippedImage, sendImage, shippedImageOf } from "../../api/index.ts";
import { byteSizeText } from "../../core/index.ts";
import type { CliContext } from "../context.ts";
import { Progress } from "../text/progress.ts";
import type { Builder } from "./builder.ts";

const Manifest = z.tuple([z.object({ Config: z.string(), Layers: z.array(z.string()) })]);
const chunkBytes = 256 * 1024;

/** An image that was exported from the builder to a temporary directory. */
export interface SavedImage extends ShippedImage {
  /** Returns the path of a layer, which may be a gzip file. */
  fileOf(layer: string): string;
}

/** Exports an image into a new directory under `scratch`. Throws BUILD_FAILED or IMAGE_UNAVAILABLE. */
export async function saveImage(builder: Builder, name: string, scratch: string): Promise<SavedImage> {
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
  const image = shippedImageOf(readFileSync(pathOf(Config)));
  return { ...image, fileOf: (layer) => pathOf(Layers[image.layers.indexOf(layer)]) };
}

/** Sends the layers that the manager lacks, and shows progress. Throws IMAGE_UNAVAILABLE and API errors. */
export async function uploadImage(context: CliContext, name: string, image: SavedImage): Promise<void> {
  const progress = new Progress(context.environment);
  const show = (status: string) => progress.show([], `image ${name}: ${status}`);
  const percentStep = context.environment.terminals().stderr ? 1 : 25;
  const sent = { layers: 0, bytes: 0 };
  async function* withProgress(file: string, totalBytes: number): AsyncIterable<Buffer> {
    for await (const chunk of createReadStream(file, { highWaterMark: chunkBytes })) {
      const percent = Math.floor((100 * sent.bytes) / totalBytes / percentStep) * percentStep;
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
    if (await isGzip(file)) yield* chunks;
    else yield* pipeline(chunks, createGzip({ level: 1, chunkSize: chunkBytes }), () => {}); // the reader gets errors
  }
  await show("uploading");
  const warnings = await sendImage(await context.client.uploadImage(), image, readLayer);
  await show(`uploaded ${sent.layers} of ${new Set(image.layers).size} layers`);
  await context.printWarnings(warnings);
}

async function isGzip(file: string): Promise<boolean> {
  return (await buffer(createReadStream(file, { end: 1 }))).toString("hex") === "1f8b";
}
