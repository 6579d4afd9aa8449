// Nobody can connect to a worker. So a manager asks by a record, which travels over the connection that the node has opened, and the
// node posts its answer to this manager.

import { z } from "zod";
import { IdText, recordOf } from "../../core/store/index.ts";
import { listOf, StatusMessage } from "../protocol.ts";
import { ClusterTable } from "../records/cluster-table.ts";

/** Something that a manager can ask a node. The answer is a list of items, which may go on for as long as somebody reads it. */
export interface NodeMethod<Body, Item> {
  /** Unique among the questions of all features. */
  readonly name: string;
  readonly body: z.ZodType<Body>;
  /** It needs limits, because the node may be hostile. */
  readonly item: z.ZodType<Item>;
}

/** Returns its argument, with the types of its schemas. */
export function nodeMethod<Body, Item>(definition: NodeMethod<Body, Item>): NodeMethod<Body, Item> {
  return definition;
}

/** A question whose answer somebody waits for. */
const QuestionRecord = recordOf({
  id: IdText,
  name: z.string(),
  body: z.unknown(),
  /** The manager that has asked. */
  manager: IdText,
});
export type QuestionRecord = z.infer<typeof QuestionRecord>;

/** The questions to all nodes, by their ids. */
export const broadcastTable = new ClusterTable({
  name: "questions-to-all",
  schema: QuestionRecord,
  audience: "all nodes",
  isEphemeral: true,
});

/** The questions to single nodes, by `NODE/ID`. */
export const questionTable = new ClusterTable({
  name: "questions",
  schema: QuestionRecord,
  audience: "one node",
  isEphemeral: true,
});

/** The most items in one {@link AnswerBatch}, and its largest size in bytes. */
export const batchLimits = { items: 1000, bytes: 512 * 1024 } as const;

/** A part of a node's answer. `Last` says that no more follows, and `Failure` why the answer is not complete. */
export const AnswerBatch = z.object({
  Question: IdText,
  /** The same for each copy of a batch whose receipt got lost. */
  Id: IdText.optional(),
  Items: listOf(z.unknown(), batchLimits.items),
  Last: z.boolean(),
  Failure: StatusMessage.optional(),
});
export type AnswerBatch = z.infer<typeof AnswerBatch>;

/** If a batch was not taken, the reader is behind, and the node sends the batch again later. */
export const AnswerReceipt = z.object({ Taken: z.boolean() });
export type AnswerReceipt = z.infer<typeof AnswerReceipt>;
