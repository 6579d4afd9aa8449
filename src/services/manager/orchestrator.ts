import { setImmediate } from "node:timers/promises";
import { KeyedLock } from "../../core/index.ts";
import type { Store } from "../../store/index.ts";
import { Agenda, type Slice, usualSlice } from "./agenda.ts";
import { orchestrate } from "./orchestrate.ts";
import type { ServiceParts } from "./put-service.ts";
import { type DueSlots, TaskBoard } from "./task-board.ts";
import { writeBoard } from "./write-board.ts";

/** Runs orchestration on the leader, from its election until {@link close}. */
export class Orchestrator {
  readonly #store: Store;
  readonly #parts: ServiceParts;
  readonly #slice: Slice;
  readonly #agenda: Agenda;
  readonly #leadsSince: number;
  readonly #lock = new KeyedLock();
  #isClosed = false;

  constructor(
    store: Store,
    parts: ServiceParts,
    { slice = usualSlice, leadsSince = parts.clock.now() } = {},
  ) {
    this.#store = store;
    this.#parts = parts;
    this.#slice = slice;
    this.#agenda = new Agenda(store, parts.index, slice);
    this.#leadsSince = leadsSince;
  }

  close(): void {
    this.#isClosed = true;
    this.#agenda.close();
  }

  /** Drains the work queue. Returns when the next pass is due, in Unix ms. Propagates store errors. */
  decideAll(): Promise<number> {
    return this.#lock.run("decisions", async () => {
      let slotsOfTurn = 0;
      for (;;) {
        const now = this.#parts.clock.now();
        const next = this.#agenda.nextDecision(now);
        if (next > now || this.#isClosed) return next;
        slotsOfTurn += await this.#decide();
        // A pass with no writes does no I/O, so yield to the event loop explicitly.
        if (slotsOfTurn < this.#slice.slots) continue;
        slotsOfTurn = 0;
        await setImmediate();
      }
    });
  }

  /** Reconciles one batch in a single transaction. Returns the number of slots processed. */
  async #decide(): Promise<number> {
    const { clock, newId, index } = this.#parts;
    let due: readonly DueSlots[] = [];
    try {
      const { slots } = await this.#store.transact(
        (transaction) => {
          this.#agenda.putBack(due); // the transaction is retried if another manager commits first
          const facts = {
            now: clock.now(),
            newId,
            leadsSince: this.#leadsSince,
            mostSlots: this.#slice.slots,
          };
          due = this.#agenda.take(facts.now);
          const board = new TaskBoard(transaction, index, due, facts);
          orchestrate(board);
          writeBoard(transaction, board, this.#parts);
          return board;
        },
        { afterWatchers: true },
      );
      for (const slot of slots) this.#agenda.note(slot);
      return slots.length;
    } catch (error) {
      this.#agenda.putBack(due);
      throw error;
    }
  }
}
