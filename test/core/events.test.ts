import assert from "node:assert/strict";
import { test } from "node:test";
import { Events } from "../../src/core/index.ts";

test("calls listeners in subscription order until they unsubscribe", () => {
  const events = new Events<number>();
  const received: string[] = [];
  const stop = events.subscribe((event) => received.push(`a${event}`));
  events.subscribe((event) => received.push(`b${event}`));
  events.emit(1);
  stop();
  stop();
  events.emit(2);
  assert.deepEqual(received, ["a1", "b1", "b2"]);
});

test("subscribing the same function twice creates two subscriptions", () => {
  const events = new Events<number>();
  let count = 0;
  const listener = () => count++;
  const stop = events.subscribe(listener);
  events.subscribe(listener);
  events.emit(0);
  stop();
  events.emit(0);
  assert.equal(count, 3);
});

test("a listener that throws does not stop the other listeners", () => {
  const errors: unknown[] = [];
  const events = new Events<string>((error) => errors.push(error));
  const received: string[] = [];
  events.subscribe(() => {
    throw new Error("deaf");
  });
  events.subscribe((event) => received.push(event));
  events.emit("now");
  assert.deepEqual(received, ["now"]);
  assert.equal(errors.length, 1);
});
