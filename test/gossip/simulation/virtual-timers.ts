import type { Timers } from "../../../src/gossip/environment.ts";

interface Timer {
  readonly dueAt: number;
  /** Timers that are due at the same time run in the order in which they were set. */
  readonly sequence: number;
  /** Undefined after the timer ran or was cancelled. */
  task: (() => void) | undefined;
}

/**
 * Simulated time, which passes only on request. Thousands of nodes can share it. A simulated minute takes only as long
 * as the work of its timers.
 */
export class VirtualTimers implements Timers {
  #now = 0;
  #nextSequence = 0;
  /** Binary heap; the timer that is due next comes first. */
  #heap: Timer[] = [];
  /** Number of cancelled timers in the heap. */
  #cancelled = 0;

  monotonic(): number {
    return this.#now;
  }

  after(delay: number, task: () => void): () => void {
    const timer: Timer = { dueAt: this.#now + Math.max(0, delay), sequence: this.#nextSequence++, task };
    this.#add(timer);
    return () => {
      if (timer.task === undefined) return;
      timer.task = undefined;
      this.#cancelled++;
      if (this.#cancelled > maxCancelled && 2 * this.#cancelled > this.#heap.length) this.#removeCancelled();
    };
  }

  /** Advances the time by `ms` and runs every timer that becomes due. */
  advance(ms: number): void {
    const until = this.#now + ms;
    while (this.runNext(until));
  }

  /** Runs the next timer if it is due by `until`. Otherwise sets the time to `until`. Returns whether a timer ran. */
  runNext(until: number): boolean {
    const next = this.#heap[0];
    if (next === undefined || next.dueAt > until) {
      this.#now = Math.max(this.#now, until);
      return false;
    }
    this.#run(next);
    return true;
  }

  /**
   * Runs timers until `isDone` returns true, for at most `ms`. Checks `isDone` after each timer. Returns its last result.
   */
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
    if (task === undefined) this.#cancelled--;
    else task();
  }

  /** Removes cancelled timers. Most are cancelled long before they are due, and would otherwise fill the heap. */
  #removeCancelled(): void {
    const kept = this.#heap.filter(({ task }) => task !== undefined);
    this.#heap = kept.sort((a, b) => (before(a, b) ? -1 : 1)); // a sorted array is a valid heap
    this.#cancelled = 0;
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

/** The heap is not cleaned up while it has fewer cancelled timers. */
const maxCancelled = 1024;

function before(a: Timer, b: Timer): boolean {
  return a.dueAt < b.dueAt || (a.dueAt === b.dueAt && a.sequence < b.sequence);
}
