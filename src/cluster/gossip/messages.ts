// The wire format. UDP and TCP carry the same JSON messages, which are parsed only after decryption.

import { z } from "zod";
import { isId, parseUntrustedJson } from "../../core/index.ts";

/** Maximum entries per node and scope. */
export const maxEntries = 2048;
/** Maximum updates per message. Each one costs the receiver a signature check. */
export const maxUpdates = 256;
/** Maximum digests per message, chosen to fit in one packet. */
export const maxDigests = 64;
const maxValueLength = 8192;
const maxNodes = 65_535;

/** Checks the length first, so that the items of an oversized list are never validated. */
function boundedList<Item extends z.ZodType>(item: Item, max: number) {
  return z.custom((list) => Array.isArray(list) && list.length <= max).pipe(z.array(item).readonly());
}

const FullId = z.string().refine(isId);
const ShortText = z.string().max(64);
const Version = z.int().min(0);

/** Where a state is replicated: on all nodes, or on the participants of the network with this ID. */
const Scope = z.union([FullId, z.literal("cluster")]);
export type Scope = z.infer<typeof Scope>;

/** Identifies one version of a node's state. `hash` covers all of its entries. */
const Stamp = z.object({ node: FullId, version: Version, hash: ShortText });
export type Stamp = Readonly<z.infer<typeof Stamp>>;

/** A stamp and its scope, signed by the node. */
const Head = Stamp.extend({ scope: Scope, signature: z.string().max(86) });
export type Head = Readonly<z.infer<typeof Head>>;

/** A new head, and the changes that lead to it. */
const Update = z.object({
  head: Head,
  /** Whether `changes` replaces the receiver's entries instead of modifying them. */
  isFull: z.boolean(),
  /** Keys and their new values. Null deletes a key. */
  changes: boundedList(z.tuple([ShortText, z.string().max(maxValueLength).nullable()]), maxEntries),
});
export type Update = Readonly<z.infer<typeof Update>>;

const Batch = z.object({
  updates: boundedList(Update, maxUpdates),
  /** The owners of `updates` that the sender has marked as failed. */
  failed: boundedList(FullId, maxUpdates),
  /** Whether some updates were omitted to limit the message's size. */
  hasMore: z.boolean(),
});
export type Batch = Readonly<z.infer<typeof Batch>>;

const Stamps = boundedList(Stamp, maxNodes);

const Request = z.discriminatedUnion("type", [
  /** `node` is the target's short ID. `suspected` asks it to refute a suspicion of that incarnation. */
  z.object({ type: z.literal("ping"), node: ShortText, suspected: Version.optional() }),
  z.object({ type: z.literal("indirect-ping"), node: FullId }),
  z.object({ type: z.literal("suspect"), node: FullId, incarnation: Version }),
  /** A recent update, which the receiver forwards. */
  z.object({ type: z.literal("push"), update: Update }),
  /** `digest` summarizes all scopes that the sender shares with the receiver. */
  z.object({ type: z.literal("compare"), sender: FullId, digest: ShortText }),
  /** Requests the states that are newer than `stamps`. `only` limits the request to one node's state. */
  z.object({ type: z.literal("sync"), scope: Scope, only: FullId.optional(), stamps: Stamps }),
  /** The updates that the receiver lacks, according to its response to `sync`. */
  Batch.extend({ type: z.literal("backfill") }),
]);
export type Request = Readonly<z.infer<typeof Request>>;

const Response = z.discriminatedUnion("type", [
  z.object({ type: z.literal("ack") }),
  /** The digest of each shared scope, if `compare` found a difference. */
  z.object({ type: z.literal("digests"), digests: boundedList(ShortText, maxDigests) }),
  /** The response to `sync`. `outdated` has the responder's stamps for the states in which it is behind. */
  Batch.extend({ type: z.literal("states"), outdated: Stamps }),
]);
export type Response = Readonly<z.infer<typeof Response>>;

/** A request ID and a body. A response repeats its request's ID. */
const Message = z.tuple([ShortText, z.discriminatedUnion("type", [Request, Response])]);
export type Message = readonly [id: string, body: Request | Response];

export function isResponse(body: Request | Response): body is Response {
  return body.type === "ack" || body.type === "digests" || body.type === "states";
}

export function encode(message: Message): Buffer {
  return Buffer.from(JSON.stringify(message));
}

/** Returns undefined if the message is malformed. */
export function decode(bytes: Buffer): Message | undefined {
  try {
    return Message.parse(parseUntrustedJson(bytes.toString()));
  } catch {
    return undefined;
  }
}
