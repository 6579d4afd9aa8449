import { type Clock, messageOf } from "../../core/index.ts";
import { maxMessageLength } from "../protocol.ts";
import { type AnswerBatch, type AnswerReceipt, batchLimits } from "./question.ts";

/**
 * Answers a question on a node. It returns its items, or passes them to `send` one by one, or does both. `send` resolves when there is
 * room for the next item. `signal` fires when nobody reads any more.
 */
export type MethodHandler<Body, Item> = (
  body: Body,
  signal: AbortSignal,
  send: (item: Item) => Promise<void>,
) => Promise<readonly Item[]> | readonly Item[];

/** Brings a batch to the manager that has asked. */
export type Post = (batch: Omit<AnswerBatch, "Question">) => Promise<AnswerReceipt> | AnswerReceipt;

/** A batch takes no further item when it has so many bytes. */
const batchBytes = 32_768;
/** How long to wait when the reader is behind, in ms. */
const pauseMs = 200;

/**
 * Runs an answerer and posts its items. Items that come while a batch is under way share the next batch. An error ends the answer as
 * its failure. Rejects if `post` refuses that too, and when `signal` fires.
 */
export async function postAnswer<Item>(
  answer: (
    signal: AbortSignal,
    send: (item: Item) => Promise<void>,
  ) => ReturnType<MethodHandler<never, Item>>,
  post: Post,
  clock: Clock,
  signal: AbortSignal,
): Promise<void> {
  const queue: Item[] = [];
  const done = new AbortController();
  const postNext = async (end?: { readonly Failure?: string }) => {
    const Items = queue.splice(0, batchLength(queue));
    const batch = { Items, Last: false, ...(end && queue.length === 0 && { ...end, Last: true }) };
    signal.throwIfAborted();
    while (!(await post(batch)).Taken) await clock.sleep(pauseMs, signal);
  };
  let posted = Promise.resolve();
  const send = async (item: Item) => {
    // Only the first item of an empty queue has to start the posting.
    if (queue.push(item) === 1) {
      posted = posted.then(async () => {
        while (queue.length > 0) await postNext();
      });
      posted.catch(() => done.abort());
    }
    if (queue.length >= batchLimits.items) await posted;
  };
  try {
    const items = await answer(AbortSignal.any([signal, done.signal]), send);
    await posted;
    for (const item of items) queue.push(item);
    do await postNext({});
    while (queue.length > 0);
  } catch (error) {
    await posted.catch(() => queue.splice(0)); // a batch was refused, and the reader has to hear of that too
    do await postNext({ Failure: messageOf(error).slice(0, maxMessageLength) });
    while (queue.length > 0);
  } finally {
    done.abort();
  }
}

function batchLength(queue: readonly unknown[]): number {
  let [length, bytes] = [0, 0];
  while (length < Math.min(queue.length, batchLimits.items) && bytes < batchBytes)
    bytes += Buffer.byteLength(JSON.stringify(queue[length++]));
  return length;
}
