// Gets an image out of the builder at the lowest cost. If the manager has the image, nothing is exported. Otherwise the
// builder pushes the new layers, or an export is read as a stream, and only the files that the manager may lack are
// written to disk. They must wait there, because the config can come last, and the deploy is checked before anything
// is uploaded.

import { existsSync, mkdtempSync, readFileSync } from "node:fs";
import { join, posix } from "node:path";
import { extract, type ReadEntry } from "tar";
import { z } from "zod";
import { type ShippedImage, type StoredContent, shippedImageOf } from "../../api/index.ts";
import { byteSizeText, WeftError } from "../../core/index.ts";
import type { CliContext } from "../framework/context.ts";
import { Progress } from "../text/progress.ts";
import type { Builder } from "./builder.ts";
import { type Export, isPushFaster, pushImage } from "./pushed-image.ts";
import { isSameImage } from "./same-image.ts";

const Manifest = z.tuple([z.object({ Config: z.string(), Layers: z.array(z.string()) })]);
/** Smaller files are always kept. They include the manifests and the config. */
const minSkippedBytes = 1024 * 1024;

/** One of the builder's images, ready to be uploaded. */
export interface SavedImage extends ShippedImage {
  /** Whether the manager had all of it. */
  readonly isStored: boolean;
  /** Returns the path of a layer, which may be compressed. Throws like {@link saveImage}. */
  fileOf(layer: string): Promise<string>;
}

/**
 * Identifies an image, and exports its new layers into a new directory under `scratch`. Returns undefined if the export
 * is incomplete, which Docker's containerd store doesn't report (moby/moby#49473). Throws BUILD_FAILED or
 * IMAGE_UNAVAILABLE.
 */
export async function saveImage(
  context: CliContext,
  builder: Builder,
  name: string,
  scratch: string,
): Promise<SavedImage | undefined> {
  const exportWithout = async (skipped: StoredContent["Layers"]) => {
    const progress = new Progress(context.environment);
    const dir = mkdtempSync(join(scratch, "image-"));
    const onBytes = (bytes: number) => progress.showBusy(`image ${name}: exporting (${byteSizeText(bytes)})`);
    return exportImage(builder, name, dir, skipped, onBytes).finally(() => progress.clear());
  };
  const local = await builder.inspect(name);
  const { Layers, Configs } = await context.client.lookUpImage({ Layers: local?.RootFS?.Layers ?? [] });
  const stored = Configs.map((config) => shippedImageOf(Buffer.from(config))).find(
    (one) => local !== undefined && isSameImage(local, one),
  );
  const pushNewLayers = async () => {
    if (local === undefined || !isPushFaster(local, Layers)) return undefined;
    const progress = new Progress(context.environment);
    const dir = mkdtempSync(join(scratch, "image-"));
    progress.showBusy(`image ${name}: exporting its new layers`);
    const digests = new Set(Layers.map(({ Digest }) => Digest));
    return pushImage(builder, name, local, digests, dir).finally(() => progress.clear());
  };
  const image =
    stored === undefined
      ? ((await pushNewLayers()) ?? (await exportWithout(Layers)))
      : { ...stored, files: new Map<string, string>() };
  if (image === undefined) return undefined;

  // The manager asks for a skipped layer if it has just removed it, or if its size matched another layer's.
  let complete: Promise<Export | undefined> | undefined;
  const fileOf = async (layer: string) => {
    if (!image.files.has(layer)) complete ??= exportWithout([]);
    const file = image.files.get(layer) ?? (await complete)?.files.get(layer);
    if (file !== undefined) return file;
    throw new WeftError(
      "IMAGE_UNAVAILABLE",
      `image ${name} changed or lost a layer during the upload. Try again`,
    );
  };
  return { ...image, isStored: stored !== undefined, fileOf };
}

async function exportImage(
  builder: Builder,
  name: string,
  dir: string,
  skipped: StoredContent["Layers"],
  onBytes: (bytes: number) => void,
): Promise<Export | undefined> {
  /** Maps each entry to the one that has its content. Repeated layers are symbolic links, which Windows may forbid. */
  const entries = new Map<string, string>();
  const filter = (path: string, entry: ReadEntry) => {
    entries.set(path, entry.linkpath ? posix.join(path, "..", entry.linkpath) : path);
    // A file is named after its digest. That of a compressed layer is unknown, but the manager stores the same bytes.
    const isStored = skipped.some(
      ({ Digest, Size }) => path.includes(Digest.slice("sha256:".length)) || entry.size === Size,
    );
    return !entry.linkpath && !(isStored && entry.size >= minSkippedBytes);
  };
  await builder.save(name, (archive) =>
    extract({ input: counted(archive, onBytes), cwd: dir, filter, strict: true, preserveOwner: false }),
  );
  const pathOf = (entry = "") => join(dir, entries.get(entry) ?? entry);
  const [{ Config, Layers }] = Manifest.parse(JSON.parse(readFileSync(pathOf("manifest.json"), "utf8")));
  if (![Config, ...Layers].every((entry) => entries.has(entry))) return undefined;
  const image = shippedImageOf(readFileSync(pathOf(Config)));
  const files = image.layers.map((layer, at) => [layer, pathOf(Layers[at])] as const);
  return { ...image, files: new Map(files.filter(([, file]) => existsSync(file))) };
}

async function* counted(
  chunks: AsyncIterable<Buffer>,
  onBytes: (total: number) => void,
): AsyncIterable<Buffer> {
  let bytes = 0;
  for await (const chunk of chunks) {
    bytes += chunk.length;
    onBytes(bytes);
    yield chunk;
  }
}
