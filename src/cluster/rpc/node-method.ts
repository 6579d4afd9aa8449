// A node responds to a method call with a stream of JSON lines: one per item, then a failure if there is one.

import type { Duplex } from "node:stream";
import * as z from "zod";
import { lineBatchesOf } from "../../api/index.ts";
import { mapBatch, messageOf, parseUntrustedJson } from "../../core/index.ts";
import { maxMessageLength } from "../protocol.ts";
import { closeSignal, writeLine } from "./stream.ts";

/** An RPC that managers can call on nodes. The response is a sequence of items, which may be endless. */
export interface NodeMethod<Body, Item> {
  /** Must be unique across all features. */
  readonly name: string;
  readonly body: z.ZodType<Body>;
  /** It must set size limits, because nodes are untrusted. */
  readonly item: z.ZodType<Item>;
  /** The maximum size of an item as JSON. Default: 512 KiB. */
  readonly maxItemBytes?: number;
  /** For endless calls, returns the request that continues after `item` if the connection is lost. */
  resume?(body: Body, item: Item): Body;
}

/** Identity function that infers a method's types from its schemas. */
export function nodeMethod<Body, Item>(method: NodeMethod<Body, Item>): NodeMethod<Body, Item> {
  return method;
}

/**
 * Implements a method by returning its items, passing them to `send`, or both. `send` applies backpressure.
 * When the caller goes away, `signal` aborts and `send` rejects.
 */
export type MethodHandler<Body, Item> = (
  body: Body,
  signal: AbortSignal,
  send: (item: Item) => Promise<void>,
) => Promise<readonly Item[]> | readonly Item[];

/** Limits on one node's response. `bytes` is its size as JSON. */
export interface ResponseLimits {
  readonly items: number;
  readonly bytes: number;
}

const ResponseLine = z.object({ item: z.unknown().optional(), failure: z.string().optional() });

/** Runs a handler and writes its response to `stream`. Never rejects. */
export async function writeResponse<Body, Item>(
  stream: Duplex,
  handler: MethodHandler<Body, Item>,
  body: Body,
): Promise<void> {
  const signal = closeSignal(stream.setMaxListeners(0)); // any number of senders can wait for room
  const send = async (item: Item) => {
    if (!stream.writable) throw new Error("the caller disconnected");
    await writeLine(stream, { item });
  };
  try {
    for (const item of await handler(body, signal, send)) await send(item);
  } catch (error) {
    await writeLine(stream, { failure: messageOf(error).slice(0, maxMessageLength) });
  }
  stream.end();
}

/** Yields a response's items in batches. Throws if the handler or the stream fails, or if the response is invalid. */
export async function* readResponse<Item>(
  stream: Duplex,
  { item: schema, maxItemBytes = 512 * 1024 }: Pick<NodeMethod<unknown, Item>, "item" | "maxItemBytes">,
  limits: ResponseLimits | undefined,
): AsyncIterable<readonly Item[]> {
  const size = { items: 0, bytes: 0 };
  const parse = (line: string) => {
    size.items++;
    size.bytes += line.length;
    for (const unit of ["items", "bytes"] as const)
      if (limits !== undefined && size[unit] > limits[unit])
        throw new Error(`response exceeds ${limits[unit]} ${unit}`);
    const { item, failure } = ResponseLine.parse(parseUntrustedJson(line));
    if (failure !== undefined) throw new Error(failure);
    const parsed = schema.safeParse(item);
    if (!parsed.success)
      throw new Error("invalid response (the node may be running a different weft version)");
    return parsed.data;
  };
  for await (const lines of lineBatchesOf(stream, maxItemBytes)) yield* mapBatch(lines, parse);
}
