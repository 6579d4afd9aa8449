import type { z } from "zod";
import type { Clock, Id } from "../../core/index.ts";
import type { AnswerBatch, AnswerReceipt } from "./question.ts";

/** A part of one node's answer. */
export interface AnswerPart<Item> {
  readonly node: Id;
  readonly items: readonly Item[];
  /** Set on a node's last part. */
  readonly isLast: boolean;
  /** Why the answer is not complete. */
  readonly failure?: string | undefined;
}

/** While so many batches of a node wait for the reader, the node has to wait too. */
const maxWaiting = 4;

interface InboxRules {
  /** Whether nodes that join later may answer too. */
  readonly isOpen: boolean;
  /** Whether the reader waits for such nodes also while no other answers. */
  readonly outlastsNodes: boolean;
  /** Limits each node's answer. Then a batch also gives its node no more time. */
  readonly limits: AnswerSize | undefined;
}

/** The size of an answer. The bytes are those of its items as JSON. */
export interface AnswerSize {
  readonly items: number;
  readonly bytes: number;
}

/** Collects what the nodes answer to one question. */
export class Inbox<Item> {
  readonly #item: z.ZodType<Item>;
  readonly #clock: Clock;
  readonly #rules: InboxRules;
  readonly #sizes = new Map<Id, AnswerSize>();
  readonly #lastBatches = new Map<Id, Id | undefined>();
  /** The nodes that have not ended their answer, each with the time of its last word, in ms of the monotonic clock. */
  readonly #awaited: Map<Id, number>;
  readonly #ended = new Set<Id>();
  readonly #parts: AnswerPart<Item>[] = [];
  #woken = new AbortController();

  constructor(item: z.ZodType<Item>, clock: Clock, nodes: readonly Id[], rules: InboxRules) {
    this.#item = item;
    this.#clock = clock;
    this.#rules = rules;
    this.#awaited = new Map(nodes.map((node) => [node, clock.monotonic()]));
  }

  /** Takes a batch. It drops the batch of a node that was not asked, and ends the answer of a node that breaks the schema. */
  take(node: Id, { Id: batch, Items, Last, Failure }: Omit<AnswerBatch, "Question">): AnswerReceipt {
    const { isOpen, limits } = this.#rules;
    if (this.#ended.has(node) || !(isOpen || this.#awaited.has(node))) return { Taken: true };
    if (batch !== undefined && batch === this.#lastBatches.get(node)) return { Taken: true };
    if (limits === undefined) this.#awaited.set(node, this.#clock.monotonic());
    if (this.#parts.filter((part) => part.node === node).length >= maxWaiting) return { Taken: false };
    this.#lastBatches.set(node, batch);
    const excess = limits && this.#excessOf(node, Items, limits);
    if (excess !== undefined) return this.end(node, `response exceeds ${excess}`);
    const items: Item[] = [];
    for (const input of Items) {
      const parsed = this.#item.safeParse(input);
      if (!parsed.success)
        return this.end(node, "invalid response (the node may be running a different weft version)");
      items.push(parsed.data);
    }
    return this.#add({ node, items, isLast: Last, failure: Failure });
  }

  /** Ends a node's answer with a failure, unless it has ended. */
  end(node: Id, failure: string): AnswerReceipt {
    return this.#ended.has(node) ? { Taken: true } : this.#add({ node, items: [], isLast: true, failure });
  }

  /** Yields the parts until all nodes have ended, or until `signal` fires. A node that says nothing for `silenceMs` has failed. */
  async *read(idleMs: number, signal: AbortSignal): AsyncIterable<AnswerPart<Item>> {
    while (!signal.aborted) {
      const part = this.#parts.shift();
      if (part !== undefined) yield part;
      else if (this.#awaited.size === 0 && !this.#rules.outlastsNodes) return;
      else await this.#wait(idleMs, signal);
    }
  }

  /** Counts a node's items, and returns the limit that its answer has passed. */
  #excessOf(node: Id, more: readonly unknown[], limits: AnswerSize): string | undefined {
    const { items, bytes } = this.#sizes.get(node) ?? { items: 0, bytes: 0 };
    const size = { items: items + more.length, bytes: bytes + JSON.stringify(more).length };
    this.#sizes.set(node, size);
    const unit = (["items", "bytes"] as const).find((one) => size[one] > limits[one]);
    return unit && `${limits[unit]} ${unit}`;
  }

  #add(part: AnswerPart<Item>): AnswerReceipt {
    this.#parts.push(part);
    if (part.isLast) {
      this.#awaited.delete(part.node);
      this.#ended.add(part.node);
    }
    this.#woken.abort();
    return { Taken: true };
  }

  async #wait(idleMs: number, signal: AbortSignal): Promise<void> {
    const woken = new AbortController();
    const wake = () => woken.abort();
    this.#woken = woken;
    signal.addEventListener("abort", wake);
    const leftMs = Math.min(...this.#awaited.values()) + idleMs - this.#clock.monotonic();
    await this.#clock.sleep(Math.max(0, Math.min(leftMs, maxSleepMs)), woken.signal).catch(() => {}); // woken
    signal.removeEventListener("abort", wake);
    for (const [node, heard] of this.#awaited)
      if (this.#clock.monotonic() - heard >= idleMs) this.end(node, `no response within ${idleMs / 1000}s`);
  }
}

/** A timer cannot wait for ever. */
const maxSleepMs = 3_600_000;
