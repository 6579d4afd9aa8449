// Transfers one image over a byte stream: from the CLI to a manager, or from a manager to another node.
// Each step is a message in the format of client/transfer.ts:
//
// 1. The sender offers the image's config. Its digest is the image ID, and it lists the layers' digests.
// 2. The receiver responds with the layers that it lacks.
// 3. The sender streams each of them as gzip or zstd.
// 4. The receiver responds with warnings once the image is on disk, and the sender closes the stream.

import { createHash } from "node:crypto";
import type { Duplex } from "node:stream";
import { z } from "zod";
import { parseUntrustedJson, readText, WeftError } from "../core/index.ts";
import { receive, send, sendError } from "./client/transfer.ts";
import { LayerDigests } from "./schema/index.ts";

const maxJsonBytes = 4 * 1024 * 1024;

/** The fields of an image config that shipping needs (OCI image-spec, config.md). */
const Config = z.object({
  os: z.literal("linux"),
  architecture: z.string().regex(/^\w{1,16}$/),
  created: z.string().catch(""),
  rootfs: z.object({ diff_ids: LayerDigests }),
});

/** An image, identified by content. Its digests don't depend on how a builder compresses layers. */
export interface ShippedImage {
  /** The digest of `config`. */
  readonly id: string;
  readonly config: Buffer;
  readonly architecture: string;
  /** When it was built, in milliseconds since the epoch, or 0. */
  readonly created: number;
  /** Digests of the uncompressed layers, base layer first. A layer can appear more than once. */
  readonly layers: readonly string[];
}

/** Parses an image config. Throws IMAGE_UNAVAILABLE, or SyntaxError if it is not JSON. */
export function shippedImageOf(config: Buffer): ShippedImage {
  const { data } = Config.safeParse(JSON.parse(config.toString()));
  if (data === undefined) throw new WeftError("IMAGE_UNAVAILABLE", "not a valid Linux image");
  const id = `sha256:${createHash("sha256").update(config).digest("hex")}`;
  const created = Math.max(Date.parse(data.created) || 0, 0);
  return { id, config, architecture: data.architecture, created, layers: data.rootfs.diff_ids };
}

/** Streams a layer as gzip or zstd. `missing` lists all layers that will be sent, for progress reporting. */
type LayerReader = (layer: string, missing: readonly string[]) => AsyncIterable<Buffer>;

/** Sends an image and returns the receiver's warnings. Throws IMAGE_UNAVAILABLE and stream errors. */
export async function sendImage(
  stream: Duplex,
  image: ShippedImage,
  read: LayerReader,
): Promise<readonly string[]> {
  stream.on("error", () => {}); // the next read reports it
  const response = async () => parseUntrustedJson(await readText(receive(stream), maxJsonBytes));
  const sendLayers = async (missing: readonly string[]) => {
    for (const layer of missing) await send(stream, read(layer, missing));
  };
  using cleanup = new DisposableStack();
  cleanup.defer(() => stream.destroy());
  // Read while sending, because an error can arrive at any time.
  const [missing] = await Promise.all([response().then(LayerDigests.parse), send(stream, [image.config])]);
  if (!missing.every((layer) => image.layers.includes(layer)))
    throw new WeftError("IMAGE_UNAVAILABLE", "the peer requested a layer of another image");
  const [warnings] = await Promise.all([response(), sendLayers(missing)]);
  return z.array(z.string()).parse(warnings);
}

/** Requests layers from the sender, and yields each one's digest and compressed stream. Call it exactly once. */
export type LayerSource = (layers: readonly string[]) => AsyncIterable<[string, AsyncIterable<Buffer>]>;

/** Receives an image. `store` may return warnings. Errors are both reported to the sender and thrown. */
export async function receiveImage(
  stream: Duplex,
  store: (image: ShippedImage, fetch: LayerSource) => Promise<readonly string[] | undefined>,
): Promise<void> {
  stream.on("error", () => {}); // the next read reports it
  const respond = (list: readonly string[] = []) => send(stream, [Buffer.from(JSON.stringify(list))]);
  const fetch: LayerSource = async function* (layers) {
    await respond(layers);
    for (const layer of layers) yield [layer, receive(stream)];
  };
  try {
    const config = Buffer.from(await readText(receive(stream), maxJsonBytes));
    await respond(await store(shippedImageOf(config), fetch));
  } catch (error) {
    await sendError(stream, error, "IMAGE_UNAVAILABLE");
    throw error;
  } finally {
    stream.resume(); // unread input would hide the sender's disconnect
  }
}
