import { statSync } from "node:fs";
import { compressLayer, layerFormatOf, readLayerFile, sendImage } from "../../api/index.ts";
import { byteSizeText, WeftError } from "../../core/index.ts";
import type { CliContext } from "../framework/context.ts";
import { Progress } from "../text/progress.ts";
import type { SavedImage } from "./saved-image.ts";

/** Sends the layers that the manager lacks, and shows progress. Throws IMAGE_UNAVAILABLE and API errors. */
export async function uploadImage(context: CliContext, name: string, image: SavedImage): Promise<void> {
  const progress = new Progress(context.environment);
  const sent = { layers: 0, bytes: 0 };
  async function* withProgress(file: string, totalBytes: number): AsyncIterable<Buffer> {
    for await (const chunk of readLayerFile(file)) {
      const percent = Math.floor((100 * sent.bytes) / totalBytes);
      progress.showBusy(`image ${name}: uploading ${byteSizeText(totalBytes)} (${percent}%)`);
      yield chunk;
      sent.bytes += chunk.length;
    }
    sent.layers++;
  }
  async function* readLayer(layer: string, missing: readonly string[]): AsyncIterable<Buffer> {
    const files = await Promise.all(missing.map(image.fileOf));
    const totalBytes = files.reduce((sum, one) => sum + statSync(one).size, 0);
    const file = await image.fileOf(layer);
    const format = await layerFormatOf(file);
    if (!["tar", "gzip", "zstd"].includes(format))
      throw new WeftError(
        "IMAGE_UNAVAILABLE",
        `cannot ship image ${name}: a layer is compressed with ${format}. Rebuild it with gzip or zstd layers`,
      );
    const chunks = withProgress(file, totalBytes);
    yield* format === "tar" ? compressLayer(chunks) : chunks;
  }
  const warnings = await sendImage(await context.client.uploadImage(), image, readLayer).finally(() =>
    progress.clear(),
  );
  if (sent.layers > 0)
    await progress.show([], `image ${name}: uploaded ${sent.layers} of ${new Set(image.layers).size} layers`);
  await context.printWarnings(warnings);
}
