import assert from "node:assert/strict";
import { suite, test } from "node:test";
import type { DeleteFlowsEffect } from "../../../src/kernel/kernel.ts";
import { FlowDeletionQueue } from "../../../src/kernel/linux/effects.ts";

const effect = (originalPort: number): DeleteFlowsEffect => ({
  effect: "delete-flows",
  netns: "host",
  family: 4,
  originalPort,
});

/** A flow deletion queue whose batches are completed manually by the test. */
class HeldBatches {
  readonly begun: (readonly DeleteFlowsEffect[])[] = [];
  readonly #ends: ((error?: Error) => void)[] = [];
  readonly queue = new FlowDeletionQueue((effects) => {
    this.begun.push(effects);
    return new Promise((resolve, reject) => {
      this.#ends.push((error) =>
        error === undefined ? resolve(effects.map(() => undefined)) : reject(error),
      );
    });
  });

  end(error?: Error): void {
    this.#ends.shift()?.(error);
  }

  async untilBegun(count: number): Promise<void> {
    while (this.begun.length < count) await new Promise((resolve) => setTimeout(resolve, 1));
  }
}

suite("FlowDeletionQueue", () => {
  test("coalesces requests made during a batch into the next one, with separate results", async () => {
    const held = new HeldBatches();
    const first = held.queue.add([effect(1)]);
    await held.untilBegun(1);
    const later = [held.queue.add([effect(2), effect(3)]), held.queue.add([effect(4)])];
    held.end();
    assert.deepEqual(await first, [undefined]);
    await held.untilBegun(2);
    held.end();
    assert.deepEqual(await Promise.all(later), [[undefined, undefined], [undefined]]);
    assert.deepEqual(
      held.begun.map((effects) => effects.map(({ originalPort }) => originalPort)),
      [[1], [2, 3, 4]],
    );
  });

  test("a failed batch rejects only its own requests", async () => {
    const held = new HeldBatches();
    const failing = assert.rejects(held.queue.add([effect(1)]), /no socket/);
    await held.untilBegun(1);
    const next = held.queue.add([effect(2)]);
    held.end(new Error("no socket"));
    await failing;
    await held.untilBegun(2);
    held.end();
    assert.deepEqual(await next, [undefined]);
  });

  test("an empty request does not start a batch", async () => {
    const held = new HeldBatches();
    assert.deepEqual(await held.queue.add([]), []);
    assert.equal(held.begun.length, 0);
  });
});
