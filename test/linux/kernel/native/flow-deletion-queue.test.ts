import assert from "node:assert/strict";
import { suite, test } from "node:test";
import type { DeleteFlowsEffect } from "../../../../src/linux/kernel/kernel.ts";
import { FlowDeletionQueue } from "../../../../src/linux/kernel/native/effects.ts";

const effect = (originalPort: number): DeleteFlowsEffect => ({
  effect: "delete-flows",
  netns: "host",
  family: 4,
  originalPort,
});

/** A flow deletion queue whose batches are completed manually by the test. */
class ManualBatches {
  readonly started: (readonly DeleteFlowsEffect[])[] = [];
  readonly #resolvers: ((error?: Error) => void)[] = [];
  readonly queue = new FlowDeletionQueue((effects) => {
    this.started.push(effects);
    return new Promise((resolve, reject) => {
      this.#resolvers.push((error) =>
        error === undefined ? resolve(effects.map(() => undefined)) : reject(error),
      );
    });
  });

  end(error?: Error): void {
    this.#resolvers.shift()?.(error);
  }

  async untilStarted(count: number): Promise<void> {
    while (this.started.length < count) await new Promise((resolve) => setTimeout(resolve, 1));
  }
}

suite("FlowDeletionQueue", () => {
  test("batches conntrack deletions that arrive while another deletion is running", async () => {
    const batches = new ManualBatches();
    const first = batches.queue.add([effect(1)]);
    await batches.untilStarted(1);
    const later = [batches.queue.add([effect(2), effect(3)]), batches.queue.add([effect(4)])];
    batches.end();
    assert.deepEqual(await first, [undefined]);
    await batches.untilStarted(2);
    batches.end();
    assert.deepEqual(await Promise.all(later), [[undefined, undefined], [undefined]]);
    assert.deepEqual(
      batches.started.map((effects) => effects.map(({ originalPort }) => originalPort)),
      [[1], [2, 3, 4]],
    );
  });

  test("a failed batch of conntrack deletions does not affect the next batch", async () => {
    const batches = new ManualBatches();
    const failing = assert.rejects(batches.queue.add([effect(1)]), /no socket/);
    await batches.untilStarted(1);
    const next = batches.queue.add([effect(2)]);
    batches.end(new Error("no socket"));
    await failing;
    await batches.untilStarted(2);
    batches.end();
    assert.deepEqual(await next, [undefined]);
  });

  test("an empty request does not start a batch", async () => {
    const batches = new ManualBatches();
    assert.deepEqual(await batches.queue.add([]), []);
    assert.equal(batches.started.length, 0);
  });
});
