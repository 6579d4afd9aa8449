import { timeLimit } from "../time-limit.ts";
import { MalformedMessage, wireLimits } from "../wire/index.ts";
import type { BulkSyncs } from "./bulk-syncs.ts";
import type { DbState } from "./db-state.ts";
import type { BulkSync, Compound, Message } from "./messages.ts";
import type { NetworkEvents } from "./network-events.ts";
import type { NodeEvents } from "./node-events.ts";
import type { TableEvents } from "./table-events.ts";
import { decodeMessage } from "./wire/codec.ts";

/** The parts of the database that handle messages. */
export interface MessageHandlers {
  readonly nodeEvents: NodeEvents;
  readonly networkEvents: NetworkEvents;
  readonly tableEvents: TableEvents;
  readonly bulkSyncs: BulkSyncs;
}

/**
 * Where a message was found: on its own, in a compound message, in the payload of a bulk sync, or in a compound
 * message in such a payload.
 */
type Container = "none" | "compound" | "sync" | "sync-compound";

/** Decodes received messages and passes them to the parts that handle them. */
export class MessageReceiver {
  readonly #state: DbState;
  readonly #handlers: MessageHandlers;

  constructor(state: DbState, handlers: MessageHandlers) {
    this.#state = state;
    this.#handlers = handlers;
  }

  /** Handles a user message from the membership layer. Throws GOSSIP_MALFORMED. */
  receive(bytes: Uint8Array): void {
    this.#handle(bytes, "none");
  }

  /** Handles the other side's part of a push/pull exchange. */
  merge(bytes: Uint8Array): void {
    this.#isValid(() => this.#merge(decodeMessage(bytes)));
  }

  #merge(message: Message): void {
    if (message.kind !== "push-pull") throw unexpected(message);
    if (!this.#state.networkClock.accepts(message.time))
      this.#state.counters.refuse("time-out-of-range", { node: message.node, time: message.time });
    else {
      this.#handlers.nodeEvents.handle({
        kind: "node",
        change: "join",
        node: message.node,
        time: message.time,
      });
      const attachments = this.#atMost(this.#state.options.maxAttachments, message.attachments);
      this.#handlers.networkEvents.handlePushPull({ ...message, attachments });
    }
  }

  /** Throws GOSSIP_MALFORMED. */
  #handle(bytes: Uint8Array, container: Container): void {
    const message = decodeMessage(bytes);
    const fromSync = container === "sync" || container === "sync-compound";
    if (message.kind === "table") this.#handlers.tableEvents.handle(message, bytes, fromSync);
    else if (message.kind === "network") this.#handlers.networkEvents.handle(message, fromSync);
    else if (message.kind === "node") this.#handlers.nodeEvents.handle(message);
    else if (message.kind === "compound" && (container === "none" || container === "sync"))
      this.#handleParts(message, fromSync ? "sync-compound" : "compound");
    else if (message.kind === "bulk-sync" && container === "none") this.#handleSync(message);
    else throw unexpected(message);
  }

  /** Handles each part. A malformed part does not affect the others, unless there are many. */
  #handleParts({ parts }: Compound, container: Container): void {
    let malformed = 0;
    for (const part of this.#atMost(this.#state.options.maxParts, parts))
      if (!this.#isValid(() => this.#handle(part, container)) && ++malformed > wireLimits.malformedParts)
        throw new MalformedMessage(`more than ${wireLimits.malformedParts} malformed messages in one`);
  }

  #handleSync(message: BulkSync): void {
    const { nodes, tableClock, counters, self } = this.#state;
    const { node, time, payload } = message;
    const state = nodes.get(node)?.state;
    if (node === self || state === undefined || state === "left") counters.refuse("unknown-node", { node });
    else if (!tableClock.accepts(time)) counters.refuse("time-out-of-range", { node, time });
    else {
      tableClock.witness(time);
      if (payload.length > 0) this.#isValid(() => this.#handle(payload, "sync"));
      this.#handlers.bulkSyncs.handle(message);
    }
  }

  /** Yields the items of a message's list. Throws GOSSIP_MALFORMED at the first item beyond the limit, and as {@link timeLimit} does. */
  *#atMost<Item>(limit: number, items: Iterable<Item>): Iterable<Item> {
    const checkTime = timeLimit({ monotonic: () => this.#state.now() });
    let count = 0;
    for (const item of items) {
      if (++count > limit) throw new MalformedMessage(`a message with more than ${limit} items`);
      checkTime();
      yield item;
    }
  }

  /** Runs `work`. If it throws GOSSIP_MALFORMED, counts that and returns false. */
  #isValid(work: () => void): boolean {
    try {
      work();
      return true;
    } catch (error) {
      if (!(error instanceof MalformedMessage)) throw error;
      this.#state.counters.refuse("malformed", { error: error.message });
      return false;
    }
  }
}

function unexpected({ kind }: Message): MalformedMessage {
  return new MalformedMessage(`unexpected ${kind} message`);
}
