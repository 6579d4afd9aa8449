import type { Timers } from "../../../../src/cluster/gossip/environment.ts";

interface Timer {
  readonly dueAt: number;
  /** Creation order, which breaks ties between timers with the same deadline. */
  readonly sequence: number;
  /** Undefined once the timer has fired or been canceled. */
  task: (() => void) | undefined;
}

/**
 * A manually advanced clock that thousands of nodes can share. Simulating a minute takes only as long as
 * running its timer callbacks.
 */
export class VirtualTimers implements Timers {
  #now = 0;
  #nextSequence = 0;
  /** Binary min-heap ordered by deadline. */
  #heap: Timer[] = [];
  /** Number of canceled timers still in the heap. */
  #canceled = 0;

  monotonic(): number {
    return this.#now;
  }

  after(delay: number, task: () => void): () => void {
    const timer: Timer = { dueAt: this.#now + Math.max(0, delay), sequence: this.#nextSequence++, task };
    this.#add(timer);
    return () => {
      if (timer.task === undefined) return;
      timer.task = undefined;
      this.#canceled++;
      if (this.#canceled > maxCanceled && 2 * this.#canceled > this.#heap.length) this.#removeCanceled();
    };
  }

  /** Advances the clock by `ms` and runs every timer that becomes due. */
  advance(ms: number): void {
    const until = this.#now + ms;
    while (this.runNext(until));
  }

  /**
   * Runs the next timer if it is due by `until`, and otherwise advances the clock to `until`. Returns whether
   * a timer ran.
   */
  runNext(until: number): boolean {
    const next = this.#heap[0];
    if (next === undefined || next.dueAt > until) {
      this.#now = Math.max(this.#now, until);
      return false;
    }
    this.#run(next);
    return true;
  }

  /** Runs timers one at a time until `isDone` returns true. Returns false if `ms` elapses first. */
  advanceUntil(isDone: () => boolean, ms: number): boolean {
    const until = this.#now + ms;
    while (!isDone()) if (!this.runNext(until)) return isDone();
    return true;
  }

  #run(timer: Timer): void {
    this.#removeFirst();
    this.#now = Math.max(this.#now, timer.dueAt);
    const { task } = timer;
    timer.task = undefined;
    if (task === undefined) this.#canceled--;
    else task();
  }

  /** Compacts the heap. Most timers are canceled long before they are due and would pile up. */
  #removeCanceled(): void {
    const kept = this.#heap.filter(({ task }) => task !== undefined);
    this.#heap = kept.sort((a, b) => (before(a, b) ? -1 : 1)); // a sorted array is a valid heap
    this.#canceled = 0;
  }

  #add(timer: Timer): void {
    const heap = this.#heap;
    let at = heap.length;
    heap.push(timer);
    while (at > 0) {
      const parentAt = (at - 1) >> 1;
      const parent = heap[parentAt];
      if (parent === undefined || !before(timer, parent)) break;
      heap[at] = parent;
      at = parentAt;
    }
    heap[at] = timer;
  }

  #removeFirst(): void {
    const heap = this.#heap;
    const moved = heap.pop();
    if (moved === undefined || heap.length === 0) return;
    let at = 0;
    for (;;) {
      const left = heap[2 * at + 1];
      if (left === undefined) break;
      const right = heap[2 * at + 2];
      const goRight = right !== undefined && before(right, left);
      const child = goRight ? right : left;
      if (!before(child, moved)) break;
      heap[at] = child;
      at = 2 * at + (goRight ? 2 : 1);
    }
    heap[at] = moved;
  }
}

/** The heap is only compacted once it holds more canceled timers than this. */
const maxCanceled = 1024;

function before(a: Timer, b: Timer): boolean {
  return a.dueAt < b.dueAt || (a.dueAt === b.dueAt && a.sequence < b.sequence);
}
