import assert from "node:assert/strict";
import { test } from "node:test";
import fc from "fast-check";
import { BroadcastQueue, retransmitLimit } from "../../../src/cluster/gossip/broadcast-queue.ts";

const message = (byte: number, length = 10) => new Uint8Array(length).fill(byte);
const firstBytes = (messages: readonly Uint8Array[]) => messages.map((one) => one[0]);
const all = { overhead: 0, limit: 100 };

test("sends the least-transmitted messages first, breaking ties by age", () => {
  const queue = new BroadcastQueue();
  const round = (limit: number) => firstBytes(queue.takeRound({ overhead: 0, limit }, 2));
  for (const byte of [1, 2, 3]) queue.add(`k${byte}`, message(byte));
  assert.deepEqual(round(20), [1, 2]);
  assert.deepEqual(round(20), [3, 1]);
  queue.add("k4", message(4));
  assert.deepEqual(round(100), [4, 2, 3]);
  assert.deepEqual(round(100), [4]);
  assert.equal(queue.size, 0);
});

test("a new message replaces a queued message with the same key", () => {
  const queue = new BroadcastQueue();
  queue.add("k", message(1));
  queue.add("k", message(2));
  assert.deepEqual(firstBytes(queue.take(all)), [2]);
  queue.add("k", message(3));
  queue.endRound(4);
  assert.deepEqual(firstBytes(queue.take(all)), [3]);
  queue.endRound(1);
  assert.equal(queue.size, 0);
});

test("sends a message at most once per gossip round", () => {
  const queue = new BroadcastQueue();
  queue.add("k", message(1));
  assert.equal(queue.take(all).length, 1);
  assert.equal(queue.take(all).length, 0);
  queue.endRound(4);
  assert.equal(queue.take({ ...all, newOnly: true }).length, 0);
  assert.equal(queue.take(all).length, 1);
});

test("a full queue drops the most-transmitted message", () => {
  const queue = new BroadcastQueue(2);
  assert.equal(queue.add("a", message(1)), true);
  queue.takeRound(all, 4);
  assert.equal(queue.add("b", message(2)), true);
  assert.equal(queue.add("c", message(3)), false);
  assert.deepEqual(firstBytes(queue.take(all)), [2, 3]);
});

test("calls a message's completion callback exactly once when the message leaves the queue", () => {
  const queue = new BroadcastQueue(2);
  const finished: string[] = [];
  const add = (subject: string, name: string) => queue.add(subject, message(1), () => finished.push(name));
  add("a", "sent");
  queue.takeRound(all, 1);
  assert.deepEqual(finished.splice(0), ["sent"]);
  add("a", "replaced");
  add("a", "dropped");
  assert.deepEqual(finished.splice(0), ["replaced"]);
  queue.takeRound(all, 4);
  add("b", "cleared 1");
  add("c", "cleared 2");
  assert.deepEqual(finished.splice(0), ["dropped"]);
  queue.clear();
  assert.deepEqual(finished, ["cleared 1", "cleared 2"]);
});

/** A naive reference implementation of the broadcast queue. */
class ModelQueue {
  items: { readonly text: string; readonly subject: string; transmits: number; arrival: number }[] = [];
  finished: string[] = [];
  #arrivals = 0;

  add(subject: string, text: string): void {
    for (const item of this.items.filter((one) => one.subject === subject)) this.#finish(item);
    this.items.push({ text, subject, transmits: 0, arrival: this.#arrivals++ });
  }

  take(overhead: number, limit: number, maxTransmits: number): string[] {
    const order = [...this.items].sort((a, b) => a.transmits - b.transmits || a.arrival - b.arrival);
    let used = 0;
    const taken = order.filter(({ text }) => {
      if (used + overhead + text.length > limit) return false;
      used += overhead + text.length;
      return true;
    });
    for (const item of taken) {
      item.transmits++;
      item.arrival = this.#arrivals++;
      if (item.transmits >= maxTransmits) this.#finish(item);
    }
    return taken.map(({ text }) => text);
  }

  #finish(item: (typeof this.items)[number]): void {
    this.items = this.items.filter((other) => other !== item);
    this.finished.push(item.text);
  }
}

test("the queue matches the reference implementation", () => {
  const add = fc.record({ length: fc.nat(30), subject: fc.nat(20) });
  const take = fc.record({
    overhead: fc.integer({ min: 0, max: 3 }),
    limit: fc.nat(120),
    maxTransmits: fc.integer({ min: 1, max: 5 }),
  });
  fc.assert(
    fc.property(fc.array(fc.oneof(add, take), { maxLength: 60 }), (steps) => {
      const queue = new BroadcastQueue();
      const model = new ModelQueue();
      const finished: string[] = [];
      for (const [i, step] of steps.entries()) {
        if ("limit" in step) {
          const taken = queue.takeRound(step, step.maxTransmits).map((one) => Buffer.from(one).toString());
          assert.deepEqual(taken, model.take(step.overhead, step.limit, step.maxTransmits));
        } else {
          const text = `${i}${"x".repeat(step.length)}`;
          queue.add(`node ${step.subject}`, Buffer.from(text), () => finished.push(text));
          model.add(`node ${step.subject}`, text);
        }
        assert.equal(queue.size, model.items.length);
        assert.deepEqual(finished, model.finished);
      }
    }),
  );
});

test("stays within the packet size limit and sends each message the requested number of times", () => {
  const lengths = fc.array(fc.integer({ min: 1, max: 300 }), { maxLength: 40 });
  fc.assert(
    fc.property(
      lengths,
      fc.nat(600),
      fc.nat(10),
      fc.integer({ min: 1, max: 4 }),
      (sizes, limit, overhead, times) => {
        const queue = new BroadcastQueue();
        for (const [i, size] of sizes.entries()) queue.add(`k${i}`, message(i, size));
        const sent = new Map<number, number>();
        for (let round = 0; round < 500; round++) {
          const taken = queue.take({ overhead, limit });
          assert.ok(taken.reduce((sum, one) => sum + one.length + overhead, 0) <= limit);
          assert.equal(new Set(taken.map((one) => one[0])).size, taken.length);
          for (const one of taken) sent.set(one[0] ?? -1, (sent.get(one[0] ?? -1) ?? 0) + 1);
          queue.endRound(times);
        }
        for (const [i, size] of sizes.entries())
          assert.equal(sent.get(i) ?? 0, size + overhead <= limit ? times : 0, `message ${i}`);
      },
    ),
  );
});

test("the retransmit limit follows memberlist's formula", () => {
  const table = [
    [1, 4],
    [3, 4],
    [10, 8],
    [100, 12],
    [1_000, 16],
    [10_000, 20],
  ] as const;
  for (const [nodes, times] of table) assert.equal(retransmitLimit(4, nodes), times, `${nodes} nodes`);
});
