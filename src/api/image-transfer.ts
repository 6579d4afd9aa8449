// Transfers one image over a byte stream: from the CLI to a manager, or from a manager to another node.
//
// 1. The sender offers the image's config. Its digest is the image ID, and it lists the layers' digests.
// 2. The receiver responds with the layers that it lacks.
// 3. The sender streams each of them as gzip, followed by an empty frame.
// 4. The receiver confirms that the image is on disk, and the sender closes the stream.
//
// The sender writes frames with a 32-bit length prefix. The receiver writes JSON lines, and can report an
// error at any time.

import { createHash } from "node:crypto";
import type { Duplex } from "node:stream";
import { z } from "zod";
import { drained, messageOf, parseUntrustedJson, WeftError } from "../core/index.ts";
import { linesOf } from "./client/lines.ts";

const headerBytes = 4;
const maxFrameBytes = 4 * 1024 * 1024;
const maxReplyBytes = 64 * 1024;

export const Sha256Digest = z.string().regex(/^sha256:[0-9a-f]{64}$/);
const Layers = z.array(Sha256Digest).max(256);

/** The fields of an image config that shipping needs (OCI image-spec, config.md). */
const Config = z.object({
  os: z.literal("linux"),
  architecture: z.string().regex(/^\w{1,16}$/),
  rootfs: z.object({ diff_ids: Layers }),
});

const Reply = z.discriminatedUnion("kind", [
  z.object({ kind: z.literal("missing"), layers: Layers }),
  z.object({ kind: z.literal("stored"), warnings: z.array(z.string()) }),
  z.object({ kind: z.literal("error"), message: z.string() }),
]);
type Reply = z.infer<typeof Reply>;

/** An image, identified by content. Its digests don't depend on how a builder compresses layers. */
export interface ShippedImage {
  /** The digest of `config`. */
  readonly id: string;
  readonly config: Buffer;
  readonly architecture: string;
  /** Digests of the uncompressed layers, base layer first. A layer can appear more than once. */
  readonly layers: readonly string[];
}

/** Parses an image config. Throws IMAGE_UNAVAILABLE, or SyntaxError if it is not JSON. */
export function shippedImageOf(config: Buffer): ShippedImage {
  const { data } = Config.safeParse(JSON.parse(config.toString()));
  if (data === undefined) throw new WeftError("IMAGE_UNAVAILABLE", "not a valid Linux image");
  const id = `sha256:${createHash("sha256").update(config).digest("hex")}`;
  return { id, config, architecture: data.architecture, layers: data.rootfs.diff_ids };
}

/** Streams a layer as gzip. `missing` lists all layers that will be sent, for progress reporting. */
type LayerReader = (layer: string, missing: readonly string[]) => AsyncIterable<Buffer>;

/** Sends an image and returns the receiver's warnings. Throws IMAGE_UNAVAILABLE and stream errors. */
export async function sendImage(
  stream: Duplex,
  image: ShippedImage,
  read: LayerReader,
): Promise<readonly string[]> {
  const lines = linesOf(stream, maxReplyBytes);
  const nextReply = async () => {
    const { done, value } = await lines.next();
    if (done) throw interrupted();
    const reply = Reply.parse(parseUntrustedJson(value));
    if (reply.kind === "error") throw new WeftError("IMAGE_UNAVAILABLE", reply.message);
    return reply;
  };
  const sendLayers = async (missing: readonly string[]) => {
    for (const layer of missing) {
      for await (const chunk of read(layer, missing)) await writeFrame(stream, chunk);
      await writeFrame(stream, Buffer.alloc(0));
    }
  };
  try {
    const [wanted] = await Promise.all([nextReply(), writeFrame(stream, image.config)]);
    // A worker must not obtain the layers of other images.
    if (wanted.kind !== "missing" || !wanted.layers.every((layer) => image.layers.includes(layer)))
      throw protocolError();
    const [result] = await Promise.all([nextReply(), sendLayers(wanted.layers)]);
    if (result.kind !== "stored") throw protocolError();
    return result.warnings;
  } finally {
    stream.destroy();
  }
}

/** Stores a received image. */
export interface ImageSink {
  /** Starts adding an image, and returns the layers that are missing. */
  begin(image: ShippedImage): Promise<readonly string[]>;
  /** Verifies and stores a layer. */
  putLayer(layer: string, gzip: AsyncIterable<Buffer>): Promise<void>;
  /** Called after the last layer. */
  finish(image: ShippedImage): void;
}

/**
 * Receives an image. `onStored` runs before the confirmation and returns warnings for the sender. Errors are
 * both reported to the sender and thrown.
 */
export async function receiveImage(
  stream: Duplex,
  sink: ImageSink,
  onStored: (image: ShippedImage) => Promise<string[]> = async () => [],
): Promise<void> {
  const frames = framesOf(stream);
  const reply = (message: Reply) => stream.write(`${JSON.stringify(message)}\n`);
  const nextFrame = async () => {
    const { done, value } = await frames.next();
    if (done) throw interrupted();
    return value;
  };
  async function* nextLayer() {
    for (let frame = await nextFrame(); frame.length > 0; frame = await nextFrame()) yield frame;
  }
  try {
    const image = shippedImageOf(await nextFrame());
    const missing = await sink.begin(image);
    reply({ kind: "missing", layers: [...missing] });
    for (const layer of missing) await sink.putLayer(layer, nextLayer());
    sink.finish(image);
    reply({ kind: "stored", warnings: await onStored(image) });
  } catch (error) {
    reply({ kind: "error", message: messageOf(error) });
    throw error;
  } finally {
    // Closing first could discard the last reply, so read until the sender closes or resets the stream.
    discard(frames).catch(() => {});
  }
}

async function discard(frames: AsyncIterable<Buffer>): Promise<void> {
  for await (const _ of frames);
}

async function writeFrame(stream: Duplex, payload: Buffer): Promise<void> {
  if (!stream.writable) throw interrupted();
  const header = Buffer.alloc(headerBytes);
  header.writeUInt32BE(payload.length);
  if (!stream.write(Buffer.concat([header, payload]))) await drained(stream);
}

async function* framesOf(stream: Duplex): AsyncGenerator<Buffer, void> {
  let rest = Buffer.alloc(0);
  for await (const chunk of stream) {
    rest = Buffer.concat([rest, chunk]);
    while (rest.length >= headerBytes) {
      const end = headerBytes + rest.readUInt32BE();
      if (end > maxFrameBytes) throw protocolError();
      if (rest.length < end) break;
      yield rest.subarray(headerBytes, end);
      rest = rest.subarray(end);
    }
  }
}

function interrupted(): WeftError {
  return new WeftError("RESPONSE_LOST", "the image transfer was interrupted");
}

function protocolError(): WeftError {
  return new WeftError("IMAGE_UNAVAILABLE", "the peer violated the image transfer protocol");
}
